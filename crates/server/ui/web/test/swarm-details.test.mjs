// Services, logs and shells of a real swarm. `crates/dev/e2e/tests/it/page/details_browser.rs` creates it and passes a link to its page.
//
// The service `talk` has two tasks that print the name of their node again and again.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { launch, LIMIT, listen, quit, sees, visit } from "./browser.mjs";

const LINK = process.env.SKEP_LINK;
const VIEWER_LINK = process.env.SKEP_VIEWER_LINK;
const skip = !LINK && "needs a real swarm: run `cargo xtask test -p skep-e2e page`";

after(quit);

test("a user works with a service of a real swarm", { skip }, async () => {
  const context = await (await launch()).newContext({ viewport: { width: 1280, height: 800 } });
  context.setDefaultTimeout(LIMIT);
  const messages = listen(context);
  const page = await context.newPage();
  await visit(page, LINK);
  await sees(page, "live");
  const { origin } = new URL(LINK);
  const at = async (path) => {
    const other = await context.newPage();
    await visit(other, `${origin}/ui${path}`);
    return other;
  };

  // Logs continue when a task moves to another node.
  const logs = await at("/services/talk?tab=logs");
  await logs.locator(".d-text").getByText(/^here on worker1/).first().waitFor();
  const [moved, left] = ["worker1", "worker2"];
  const node = await at(`/nodes/${moved}`);
  await node.getByRole("button", { name: "Drain…" }).click();
  await node.locator("dialog").getByText(/1 task moves to 1 node/).waitFor();
  await node.getByRole("button", { name: "Drain", exact: true }).click();
  await node.getByText(`${moved} is being drained.`).waitFor();
  const service = await at("/services/talk");
  await service.waitForFunction((name) => {
    const rows = [...document.querySelectorAll(".row")].map((r) => r.textContent ?? "");
    return rows.length === 2 && rows.every((r) => r.includes("running") && !r.includes(name));
  }, moved);
  await logs.getByLabel("Filter with a regular expression").fill(`started on (?!${moved})`);
  await logs.locator(".d-line").nth(1).waitFor();

  // A shell opens on another node than the one that serves the page.
  const row = service.locator(".row", { hasText: left }).first();
  const [shell] = await Promise.all([context.waitForEvent("page"), row.getByRole("button", { name: "shell" }).click()]);
  const output = shell.locator(".xterm-rows");
  await output.getByText("#").first().waitFor();
  await shell.keyboard.type("echo I am on $NODE\r");
  await output.getByText(`I am on ${left}`, { exact: true }).first().waitFor();
  await shell.keyboard.type("exit 3\r");
  await output.getByText("the shell has ended with exit code 3").waitFor();

  // Scaling, and undoing it.
  const replicas = service.locator(".d-note");
  await service.bringToFront();
  await service.getByRole("button", { name: "Scale…" }).click();
  await service.getByLabel(/^Replicas/).fill("4");
  await service.locator("dialog").getByText(/2 tasks start on/).waitFor();
  await service.getByRole("button", { name: "Scale", exact: true }).click();
  await replicas.getByText("4/4").waitFor();
  await service.getByRole("button", { name: "Undo" }).click();
  await replicas.getByText("2/2").waitFor();

  // Rolling back returns to the settings before, which were those with four replicas.
  await service.getByRole("button", { name: "Roll back…" }).click();
  await service.locator("dialog ins").getByText("4", { exact: true }).waitFor();
  await service.getByRole("button", { name: "Roll back", exact: true }).click();
  await replicas.getByText("4/4").waitFor();

  assert.deepEqual(messages, []);
  await context.close();
});

test("the server rejects the changes of a viewer", { skip: !VIEWER_LINK && "needs a link for viewers" }, async () => {
  // The daemon's certificate is its own.
  const context = await (await launch()).newContext({ ignoreHTTPSErrors: true });
  context.setDefaultTimeout(LIMIT);
  const page = await context.newPage();
  await visit(page, VIEWER_LINK);
  await sees(page, "read only");
  await visit(page, new URL("/ui/services/talk", VIEWER_LINK).href);
  await sees(page, /^talk\.1$/);
  assert.equal(await page.getByRole("button", { name: /Scale|Remove|shell/ }).count(), 0);
  const rejected = await page.evaluate(async () => {
    const headers = { "X-Skep-Key": localStorage.getItem("skep.key") ?? "" };
    const service = await (await fetch("/services/talk", { headers })).json();
    const task = (await (await fetch("/tasks", { headers })).json())[0].ID;
    const shell = new Promise((resolve) => {
      const ws = new WebSocket(`wss://${location.host}/skep/v1/shell/${task}`, ["skep", `skep.key.${headers["X-Skep-Key"]}`]);
      ws.onopen = () => resolve("open");
      ws.onerror = () => resolve("rejected");
    });
    const update = await fetch(`/services/talk/update?version=${service.Version.Index}`, { method: "POST", headers, body: JSON.stringify(service.Spec) });
    const remove = await fetch("/services/talk", { method: "DELETE", headers });
    return [update.status, remove.status, await shell];
  });
  assert.deepEqual(rejected, [403, 403, "rejected"]);
  await context.close();
});
