// Speed with 1,000 services, 10,000 tasks and 1,000 changes per second. Times are printed, not checked, because
// other programs affect them. What makes the page fast is checked: few elements, whatever the number of rows, and flat memory.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { CHROMIUM, LIMIT, launch, open, quit, sees, visit } from "./browser.mjs";

before(() => launch(CHROMIUM));
after(quit);

/** Median and 95th percentile of the time between two frames while an element scrolls, in milliseconds. */
async function frames(page, selector) {
  return page.locator(selector).evaluate(async (element) => {
    const times = [];
    let last = performance.now();
    for (let i = 0; i < 240; i += 1) {
      const now = await new Promise(requestAnimationFrame);
      times.push(now - last);
      last = now;
      element.scrollTop += 40;
      if (element.scrollTop + element.clientHeight >= element.scrollHeight) element.scrollTop = 0;
    }
    times.sort((a, b) => a - b);
    return [times[120], times[228]];
  });
}

async function heap(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  await session.detach();
  return usedSize / 2 ** 20;
}

/** A screen of rows has some hundred elements; 1,000 rows would have 20,000. */
const MAX_ELEMENTS = 2500;

test("a new browser shows 10,000 tasks", async () => {
  const { mock, quiet, close } = await open({ scene: "large" });
  const times = [];
  for (let i = 0; i < 5; i += 1) {
    const context = await (await launch()).newContext({ viewport: { width: 1280, height: 800 } });
    context.setDefaultTimeout(LIMIT);
    const page = await context.newPage();
    await visit(page, mock.link);
    // Since the beginning of the page load.
    const shown = await page.waitForFunction(() => /\d+ of \d+ tasks/.test(document.body.innerText) && performance.now());
    times.push(await shown.jsonValue());
    await context.close();
  }
  times.sort((a, b) => a - b);
  console.log(`first view of 10,000 tasks: ${Math.round(times[2])} ms after opening the link`);
  quiet();
  await close();
});

test("map and list of 10,000 nodes have few elements", async () => {
  for (const [path, selector, text] of [["/ui/map", ".map", "running"], ["/ui/nodes", ".scroll", "node-001"]]) {
    const { page, quiet, close } = await open({ scene: "wide", path });
    await sees(page, text);
    const [median] = await frames(page, selector);
    console.log(`${path} with 10,000 nodes: ${median.toFixed(1)} ms per frame`);
    const elements = await page.evaluate(() => document.querySelectorAll("*").length);
    assert.ok(elements < MAX_ELEMENTS, `${elements} elements`);
    quiet();
    await close();
  }
});

const VIEWS = [["list of services", "/ui/services", ".scroll", "team00"], ["map of tasks", "/ui/map", ".map", "running"]];

for (const [name, path, selector, text] of VIEWS) {
  test(`${name} scrolls while 1,000 tasks change per second`, async () => {
    const { page, quiet, close } = await open({ scene: "large", rate: 1000, path, load: 1000 });
    await sees(page, text);
    await frames(page, selector);
    const before = await heap(page);
    const [median, slow] = await frames(page, selector);
    await frames(page, selector);
    const growth = (await heap(page)) - before;
    console.log(`${name}: ${median.toFixed(1)} ms per frame, 95th percentile ${slow.toFixed(1)} ms; ${before.toFixed(0)} MiB, ${growth.toFixed(1)} MiB more after ${480} frames`);
    const elements = await page.evaluate(() => document.querySelectorAll("*").length);
    assert.ok(elements < MAX_ELEMENTS, `${elements} elements`);
    assert.ok(growth < 20, `memory grows by ${growth} MiB`);
    quiet();
    await close();
  });
}
