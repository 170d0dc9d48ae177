// Lets another program use the page: reads commands as JSON lines, and answers each with the milliseconds that it took, or with an error.
// {"link": URL} opens the page, {"goto": PATH} another screen, {"click": BUTTON}, {"press": KEY}, {"sees": TEXT}, {"gone": TEXT}. Texts are
// regular expressions. At the end of the input, it prints the messages of the browser's console, of which there must be none.
import { createInterface } from "node:readline";
import { launch, LIMIT, listen, nameless, quit, visit } from "./browser.mjs";

const context = await (await launch()).newContext({ viewport: { width: 1280, height: 800 } });
context.setDefaultTimeout(LIMIT);
const messages = listen(context);
const page = await context.newPage();

const text = (pattern) => page.getByText(new RegExp(pattern)).filter({ visible: true }).first();
const COMMANDS = {
  link: async (url) => {
    await visit(page, url);
    // The link is used up. Leaving before the page has its session would need another one.
    await page.locator("header").waitFor();
  },
  goto: (path) => visit(page, new URL(path, page.url()).href),
  click: (name) => page.getByRole("button", { name: new RegExp(name) }).last().click(),
  press: (key) => page.keyboard.press(key),
  sees: (pattern) => text(pattern).waitFor(),
  gone: (pattern) => text(pattern).waitFor({ state: "detached" }),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [[name, value]] = Object.entries(JSON.parse(line));
  const began = performance.now();
  try {
    await COMMANDS[name](value);
    console.log(JSON.stringify({ ms: Math.round(performance.now() - began) }));
  } catch (error) {
    const shown = await page.locator("body").innerText().catch(() => "");
    console.log(JSON.stringify({ error: `${name} ${value}: ${error.message}\n${shown.slice(0, 2000)}` }));
  }
}
messages.push(...(await nameless(page)).map((control) => `control without a name: ${control}`));
console.log(JSON.stringify({ messages }));
await quit();
