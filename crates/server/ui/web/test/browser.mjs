// Opens the built page in Chromium against a mock, and fails on everything that a user would not see: console messages, violations of
// the page's policy, and controls without a name.
import assert from "node:assert/strict";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { start } from "../mock/server.mjs";

/** Debian's Chromium, as users have it. SKEP_CHROMIUM names another one. */
export const CHROMIUM = "/usr/bin/chromium";
/** The same engine without the browser's own windows, which take half of a test's processor time. */
const SHELL = "/usr/bin/chromium-headless-shell";
/** Roles of controls, which screen readers announce by name. */
const CONTROLS = new Set(["button", "link", "textbox", "searchbox", "combobox", "checkbox", "tab", "menuitem", "slider", "spinbutton", "application", "img", "image", "dialog", "progressbar", "table"]);

/** Longest time for anything that a test waits for, in milliseconds. Generous, for slow and busy machines. */
export const LIMIT = 120_000;
/** The browser ends requests when an interface appears on this machine or goes. Other tests create many. */
const INTERRUPTED = /net::ERR_NETWORK_CHANGED/;
/** Milliseconds between attempts to open a page, so that they do not keep interrupting each other. */
const PAUSE = 500;

let browser;
const opened = new Set();

export async function launch(program = existsSync(SHELL) ? SHELL : CHROMIUM) {
  // Chromium's own sandbox does not work for root. The pages are ours.
  browser ??= await chromium.launch({ executablePath: process.env.SKEP_CHROMIUM ?? program, args: ["--no-sandbox", "--js-flags=--expose-gc"] });
  return browser;
}

/** Closes everything, also what a failed test has left open. */
export async function quit() {
  for (const close of opened) await close();
  await browser?.close();
  browser = undefined;
}

/** Collects what the pages of a context write to the console, and their errors. */
export function listen(context) {
  const messages = [];
  const add = (text) => INTERRUPTED.test(text) || messages.push(text);
  context.on("console", (m) => add(`${m.type()}: ${m.text()}`));
  context.on("weberror", (e) => add(`error: ${e.error().stack}`));
  return messages;
}

/** Opens a page, again if the network has changed meanwhile. */
export async function visit(page, url) {
  let again;
  const reload = async () => {
    // Without its styles, the page still takes the key out of the address, and has nothing to continue with until it gets its session.
    await page.locator("main.empty[aria-busy]").waitFor({ state: "detached" });
    await page.reload();
  };
  const failed = (request) => {
    if (INTERRUPTED.test(request.failure()?.errorText) && /document|script|stylesheet/.test(request.resourceType())) again ??= reload;
  };
  page.on("requestfailed", failed);
  for (let load = () => page.goto(url); load; load = again) {
    again = undefined;
    await load().catch((error) => {
      // The browser's error page for an interrupted attempt can arrive during the next one, and so can the attempt itself.
      const isLate = ["chrome-error:", `${url}"`].some((target) => error.message.includes(`another navigation to "${target}`));
      if (!INTERRUPTED.test(error.message) && !isLate) throw error;
      again = () => page.waitForTimeout(PAUSE).then(() => page.goto(url));
    });
  }
  page.off("requestfailed", failed);
}

/** Starts a mock and opens its page. Options: those of the mock, `path`, and `context` for Playwright. */
export async function open({ path = "/ui/", context: more = {}, ...options } = {}) {
  const mock = await start(options);
  const context = await (await launch()).newContext({ viewport: { width: 1280, height: 800 }, ...more });
  context.setDefaultTimeout(LIMIT);
  const messages = listen(context);
  const page = await context.newPage();
  await visit(page, mock.link);
  await page.waitForSelector("main:not([aria-busy])");
  if (path !== "/ui/") await visit(page, mock.url + path);
  const close = async () => {
    opened.delete(close);
    await context.close();
    await mock.close();
  };
  opened.add(close);
  return {
    mock,
    page,
    close,
    messages,
    /** Fails if something was logged. `expected` are messages that the browser itself writes, for example about failed requests. */
    quiet: (expected = /^$/) => assert.deepEqual(messages.filter((m) => !expected.test(m)), []),
  };
}

/** Controls and pictures without a name for screen readers. */
export async function nameless(page) {
  const session = await page.context().newCDPSession(page);
  const { nodes } = await session.send("Accessibility.getFullAXTree");
  await session.detach();
  return nodes.filter((n) => !n.ignored && CONTROLS.has(n.role?.value) && !n.name?.value?.trim()).map((n) => `${n.role.value} ${JSON.stringify(n.properties ?? [])}`);
}

/** The texts of a list that do not fit in their cells. */
export function cutOff(page) {
  // Lines are closer together than the height of their font.
  const cut = (cells) => cells.filter((c) => c.scrollWidth > c.clientWidth || c.scrollHeight > c.clientHeight + 4).map((c) => c.textContent);
  return page.locator(".row > [role=cell]").evaluateAll(cut);
}

/** Waits until the page shows a text. */
export function sees(page, text) {
  return page.getByText(text).filter({ visible: true }).first().waitFor({ timeout: LIMIT });
}

/** With SKEP_SHOTS=DIRECTORY, keeps a screenshot for review. */
export async function shot(page, name) {
  if (!process.env.SKEP_SHOTS) return;
  mkdirSync(process.env.SKEP_SHOTS, { recursive: true });
  await page.screenshot({ path: join(process.env.SKEP_SHOTS, `${name}.png`) });
}
