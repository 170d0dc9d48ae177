// Helpers for tests against the page of a real swarm.
import assert from "node:assert/strict";
import { launch, LIMIT, listen, sees, visit } from "./browser.mjs";

export async function enter(link) {
  const context = await (await launch()).newContext({ viewport: { width: 1360, height: 800 }, ignoreHTTPSErrors: true, timezoneId: "UTC" });
  context.setDefaultTimeout(LIMIT);
  const messages = listen(context);
  const page = await context.newPage();
  await visit(page, link);
  await sees(page, "live");
  return { page, messages, at: (path) => visit(page, `${new URL(link).origin}/ui${path}`) };
}

/** Waits until a dialog has done its work. Fails with its error. */
export async function closed(page) {
  await page.waitForFunction(() => !document.querySelector("dialog[open]") || document.querySelector("dialog .error"));
  assert.deepEqual(await page.locator("dialog[open] .error").allTextContents(), []);
}

/** Sends a request with the session of an earlier one, and expects the managers to refuse it. */
export async function refused(page, earlier, method, path) {
  const send = ([method, path, key]) => fetch(path, { method, headers: { "X-Skep-Key": key, "Content-Type": "application/json" }, body: method === "POST" ? "{}" : null }).then((r) => r.status, () => 0);
  // The browser ends requests when another test changes the interfaces of this machine.
  let status = 0;
  for (let attempt = 0; attempt < 10 && status === 0; attempt += 1) status = await page.evaluate(send, [method, path, earlier.headers()["x-skep-key"]]);
  assert.equal(status, 403, path);
}
