// Services, logs, stacks, actions, the palette and the terminal, in a real browser against the mock.
import assert from "node:assert/strict";
import { mkdir, readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { nameless, open, quit, sees, visit } from "./browser.mjs";

after(quit);

/** Keeps a screenshot for review, with SKEP_SHOTS=DIRECTORY. */
async function shot(page, name) {
  const directory = process.env.SKEP_SHOTS;
  if (!directory) return;
  await mkdir(directory, { recursive: true });
  await page.screenshot({ path: `${directory}/${name}.png` });
}

const SCREENS = [
  ["tasks", "/ui/services/shop_web", "shop_web.7"],
  ["old tasks", "/ui/services/mail_sync?old=1", "cannot read"],
  ["task", "/ui/services/shop_pay?tab=", "lack the label disk=ssd"],
  ["service logs", "/ui/services/shop_web?tab=logs", "following"],
  ["why", "/ui/services/shop_pay?tab=why", "2 of 3 tasks running"],
  ["spec", "/ui/services/shop_web?tab=spec", "Last change"],
  ["charts", "/ui/services/shop_api?tab=charts", "shop_api.1"],
  ["timeline", "/ui/services/shop_api?tab=charts", "shop_api.2 failed on worker-1: exit 1"],
  ["logs", "/ui/logs?of=shop_web,shop_api", "following"],
  ["logs side by side", "/ui/logs?of=shop_web,shop_api&split=1", "Merge by time"],
  ["choice of logs", "/ui/logs", "Choose a service"],
  ["stacks", "/ui/stacks", "monitor"],
  ["stack", "/ui/stacks/shop", "shop_proxy"],
  ["history", "/ui/stacks/shop?tab=history", "latest"],
  ["unknown service", "/ui/services/nonsense", "There is no service nonsense"],
  ["unknown stack", "/ui/stacks/nonsense", "There is no stack nonsense"],
];

const MODES = { light: {}, dark: { colorScheme: "dark" }, phone: { viewport: { width: 390, height: 780 }, deviceScaleFactor: 2, isMobile: true, hasTouch: true } };

for (const [mode, context] of Object.entries(MODES)) {
  test(`every screen with details works: ${mode}`, async () => {
    const { page, mock, quiet, close } = await open({ context });
    for (const [name, path, text] of SCREENS) {
      await visit(page, mock.url + path);
      await sees(page, text);
      assert.deepEqual(await nameless(page), [], `${name}: controls without a name`);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), page.viewportSize().width, `${name}: the page is wider than the window`);
      await shot(page, `${name}-${mode}`);
    }
    quiet();
    await close();
  });
}

test("scaling shows a forecast, changes the number after the managers have agreed, and can be undone", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services/shop_api" });
  const shown = page.locator(".d-note").getByText(/^\d+\/\d+$/);
  await page.getByRole("button", { name: "Scale…" }).click();
  await page.getByLabel(/^Replicas/).fill("80000");
  await sees(page, "no forecasts for more than 10,000 replicas");
  await page.getByLabel(/^Replicas/).fill("8");
  await sees(page, "2 tasks start on 2 nodes.");
  await sees(page, "docker service scale shop_api=8");
  await shot(page, "scale");
  mock.setState("rejected");
  await page.getByRole("button", { name: "Scale", exact: true }).click();
  await sees(page, "update out of sequence");
  assert.match(await shown.innerText(), /\/6$/);
  mock.setState("ok");
  await page.getByRole("button", { name: "Scale", exact: true }).click();
  await page.locator(".d-note").getByText("8/8").waitFor();
  await page.getByRole("button", { name: "Undo" }).click();
  await page.locator(".d-note").getByText("6/6").waitFor();
  quiet(/status of 500/);
  await close();
});

test("a change by somebody else is not lost through Undo", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services/shop_api" });
  await page.getByRole("button", { name: "Scale…" }).click();
  await page.getByLabel(/^Replicas/).fill("8");
  await page.getByRole("button", { name: "Scale", exact: true }).click();
  await page.getByRole("button", { name: "Undo" }).waitFor();
  const headers = { "X-Skep-Key": "page-key" };
  const service = await (await fetch(`${mock.url}/services/shop_api`, { headers })).json();
  service.Spec.Mode.Replicated.Replicas = 9;
  await fetch(`${mock.url}/services/shop_api/update?version=${service.Version.Index}`, { method: "POST", headers, body: JSON.stringify(service.Spec) });
  await page.locator(".d-note").getByText("9/9").waitFor();
  await page.getByRole("button", { name: "Undo" }).click();
  await sees(page, "Nothing was undone");
  quiet();
  await close();
});

test("rolling back lists what changes, and removing needs the name", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services/shop_api" });
  await page.getByRole("button", { name: "Roll back…" }).click();
  await sees(page, "shop/api:5.12.0");
  await shot(page, "roll back");
  await page.getByRole("button", { name: "Roll back", exact: true }).click();
  await page.locator(".d-image").getByText("shop/api:5.12.0").waitFor();
  await page.getByRole("button", { name: "Remove…" }).click();
  const remove = page.getByRole("button", { name: "Remove", exact: true });
  assert.equal(await remove.isDisabled(), true);
  await page.getByLabel(/^Type/).fill("shop_api");
  quiet();
  await remove.click();
  await sees(page, "shop_api is removed.");
  assert.equal(mock.world.find("Services", "shop_api"), undefined);
  // A periodic request about the service can cross its removal.
  quiet(/status of 404/);
  await close();
});

test("a stack returns to an earlier deploy after its changes were confirmed", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/stacks/blog?tab=history" });
  await page.getByRole("button", { name: /9 days ago/ }).click();
  await page.getByRole("button", { name: "Return to this deploy…" }).click();
  await page.locator("dialog").getByText("mariadb:10").waitFor();
  await shot(page, "back to a deploy");
  mock.setState("rejected");
  await page.getByRole("button", { name: /^Change/ }).click();
  await sees(page, /update out of sequence/);
  quiet(/status of 500/);
  await close();
});

test("a drain names the tasks that find no other node", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/nodes/worker-1" });
  await page.getByRole("button", { name: "Drain…" }).click();
  await sees(page, /1 task finds no suitable node and will wait/);
  await shot(page, "drain");
  await page.getByRole("button", { name: "Drain", exact: true }).click();
  await sees(page, "worker-1 is being drained.");
  assert.equal(mock.world.find("Nodes", "worker-1").Availability, "drain");
  quiet();
  await close();
});

test("viewers see no buttons that change something", async () => {
  const { page, quiet, close } = await open({ state: "viewer", path: "/ui/services/shop_web" });
  await sees(page, "shop_web.7");
  assert.equal(await page.getByRole("button", { name: /Scale|Remove|Restart|Roll back|Update|shell/ }).count(), 0);
  await page.keyboard.press("Control+k");
  await page.keyboard.type("scale web 9");
  await sees(page, "Nothing has this name.");
  quiet();
  await close();
});

test("the palette scales a service with words, and ? lists the keys", async () => {
  const { page, quiet, close } = await open({ path: "/ui/nodes" });
  await sees(page, "worker-1");
  await page.keyboard.press("?");
  await sees(page, "find or do anything");
  await page.keyboard.press("Escape");
  await page.keyboard.press("Control+k");
  await page.keyboard.type("scale shop_api 9");
  await sees(page, "Scale shop_api 6 → 9");
  await shot(page, "palette");
  await page.keyboard.press("Enter");
  await sees(page, "3 tasks start on 3 nodes.");
  quiet();
  await close();
});

test("an administrator gives a colleague access, and takes it back", async () => {
  const { page, quiet, close } = await open({ path: "/ui/nodes" });
  await sees(page, "worker-1");
  await page.keyboard.press("Control+k");
  await page.keyboard.type("access");
  await page.keyboard.press("Enter");
  await page.getByLabel("Duration").selectOption("1 hour");
  await sees(page, "skep ui link --role viewer --for 1h");
  await page.getByRole("button", { name: "Create a link" }).click();
  await sees(page, "https://10.0.0.1:8443/ui/#k=example");
  assert.deepEqual(await nameless(page), []);
  await shot(page, "access");
  await page.getByRole("button", { name: /^Remove link/ }).click();
  await page.getByText("link, not used yet").waitFor({ state: "detached" });
  quiet();
  await close();
});

test("logs are filtered, opened, paused and saved", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/logs?of=shop_web" });
  await page.getByLabel("Filter with a regular expression").fill("payment done");
  const line = page.locator(".d-line").last();
  await line.getByText("payment done").first().waitFor();
  await line.click();
  await page.locator(".d-open").getByText('"country": "DE"').waitFor();
  await shot(page, "log with an opened line");
  // An opened line pauses the log, so that it stays in place.
  await page.getByRole("button", { name: /new line/ }).waitFor();
  await page.getByRole("button", { name: /new line/ }).click();
  await sees(page, "following");
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: "Download" }).click()]);
  const text = await readFile(await file.path(), "utf8");
  // The synthetic swarm replaces tasks all the time. Lines of those that no longer exist have an ID instead of the slot.
  assert.match(text, /^\d{4}-\d\d-\d\dT[\d:.]+Z shop_web\.\w+ \{"level":"info","msg":"payment done"/);
  await page.getByLabel("Filter with a regular expression").fill("(");
  await page.locator(".toolbar .error").waitFor();
  mock.world.cutLogs();
  await sees(page, "following");
  quiet(/WebSocket connection/);
  await close();
});

test("log lines are read and opened with the keyboard", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/logs?of=shop_web,shop_api" });
  const cursor = page.locator(".d-cursor");
  const index = () => page.evaluate(() => [...document.querySelectorAll(".d-line")].indexOf(document.activeElement));
  const moves = async (key, step) => {
    const before = await index();
    await page.keyboard.press(key);
    await page.waitForFunction((at) => [...document.querySelectorAll(".d-line")].indexOf(document.activeElement) === at, before + step);
  };
  await page.locator(".d-line").nth(20).waitFor();
  // At full speed, the cursor stays on its line.
  mock.world.logRate = 20_000;
  await sees(page, /,\d{3} lines\/s/);
  await page.keyboard.press("ArrowUp");
  await page.locator(".d-cursor:focus").waitFor();
  await sees(page, "paused");
  await moves("k", -1);
  await moves("ArrowUp", -1);
  await moves("j", 1);
  // The second column changes from the slot to the ID if the task is removed meanwhile.
  const timeAndText = async () => (await cursor.innerText()).split("\n").filter((_, column) => column !== 1);
  const text = await timeAndText();
  await page.getByRole("button", { name: /new line/ }).waitFor();
  assert.deepEqual(await timeAndText(), text);
  assert.ok((await cursor.getAttribute("aria-label")).startsWith(await cursor.locator(".d-text").innerText()), "screen readers read the text first");
  await page.keyboard.press("Enter");
  await page.locator(".d-open").waitFor();
  await shot(page, "log with a cursor");
  await page.keyboard.press("Enter");
  await page.locator(".d-open").waitFor({ state: "detached" });
  await page.keyboard.press("Home");
  await page.waitForFunction(() => document.querySelector(".d-scroll").scrollTop === 0 && document.activeElement.matches(".d-cursor"));
  await page.keyboard.press("?");
  await sees(page, "open or close the line");
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  await page.keyboard.press("Escape");
  await sees(page, "following");
  await cursor.waitFor({ state: "detached" });
  quiet();
  await close();
});

test("a key moves from error to error in a log", async () => {
  const { page, quiet, close } = await open({ path: "/ui/services/shop_web?tab=logs" });
  const cursor = page.locator(".d-cursor:focus");
  const place = () => cursor.evaluate((line) => [...document.querySelectorAll(".d-line")].indexOf(line));
  await page.locator(".d-line").nth(20).waitFor();
  await page.keyboard.press("e");
  await cursor.and(page.locator(".d-error")).waitFor();
  await sees(page, "paused");
  const latest = await place();
  await page.keyboard.press("E");
  await page.waitForFunction((at) => [...document.querySelectorAll(".d-line")].indexOf(document.activeElement) < at, latest);
  await cursor.and(page.locator(".d-error")).waitFor();
  await page.keyboard.press("e");
  await page.waitForFunction((at) => [...document.querySelectorAll(".d-line")].indexOf(document.activeElement) === at, latest);
  await page.getByLabel("Filter with a regular expression").fill("payment done");
  await page.getByLabel("Filter with a regular expression").blur();
  await page.keyboard.press("e");
  await sees(page, "There are no errors in this log.");
  quiet();
  await close();
});

test("on a phone, the actions of a service are one menu", async () => {
  const { page, quiet, close } = await open({ path: "/ui/services/shop_api", context: MODES.phone });
  await page.getByRole("button", { name: "Actions" }).click();
  assert.deepEqual(await nameless(page), []);
  await shot(page, "actions-phone");
  await page.getByRole("button", { name: "Scale…" }).click();
  await page.getByLabel(/^Replicas/).fill("7");
  await sees(page, "1 task starts on 1 node.");
  quiet();
  await close();
});

test("the keys move in the column of the log that was used last", async () => {
  const { page, quiet, close } = await open({ path: "/ui/logs?of=shop_web,shop_api&split=1" });
  await page.locator(".d-pane").last().locator(".d-line").nth(5).waitFor();
  await page.keyboard.press("j");
  await page.locator(".d-pane:first-child .d-cursor:focus").waitFor();
  await page.getByRole("log", { name: "Log of shop_api" }).focus();
  await page.keyboard.press("j");
  await page.locator(".d-pane:last-child .d-cursor:focus").waitFor();
  quiet();
  await close();
});

test("a log with 20,000 lines per second draws only the visible ones", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/logs?of=shop_web" });
  mock.world.logRate = 20_000;
  await page.getByText("50,000 lines").waitFor();
  const [median, slow] = await page.evaluate(async () => {
    const times = [];
    for (let last = performance.now(), i = 0; i < 240; i += 1) {
      const now = await new Promise(requestAnimationFrame);
      times.push(now - last);
      last = now;
    }
    times.sort((a, b) => a - b);
    return [times[120], times[228]];
  });
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  console.log(`log with 20,000 lines/s: ${median.toFixed(1)} ms per frame, 95th percentile ${slow.toFixed(1)} ms; ${Math.round(usedSize / 2 ** 20)} MiB`);
  assert.ok(await page.locator(".d-line").count() < 80, "only the visible lines are drawn");
  quiet();
  await close();
});

test("a command in the address of the terminal runs only after the user has confirmed it", async () => {
  const { page, mock, close } = await open();
  const task = mock.world.tasksOf(mock.world.find("Services", "shop_api").ID)[0];
  await visit(page, `${mock.url}/ui/terminal/${task.ID}?command=${encodeURIComponent("rm -rf /data \x1b[8m")}`);
  const rows = page.locator(".xterm-rows");
  await rows.getByText("rm -rf /data \ufffd[8m").first().waitFor();
  await rows.getByText("press Enter to run it").first().waitFor();
  // Keys that were meant for the page before, and those that are not Enter.
  await page.keyboard.type("yes");
  assert.equal(mock.world.shells, undefined, "the command has run");
  while (!mock.world.shells) await page.keyboard.press("Enter", { delay: 50 });
  assert.equal(mock.world.shells[0], "rm -rf /data \x1b[8m".trim());
  await rows.getByText("/ #").first().waitFor();
  await close();
});

test("a service that fails again and again says so above its tasks, with the end of the log", async () => {
  const { page, mock, quiet, close } = await open({ scene: "calm" });
  const service = mock.world.find("Services", "web");
  const seconds = Date.now() / 1000;
  for (const [i, t] of mock.world.tasksOf(service.ID).entries()) {
    mock.world.task(service, t.Slot, mock.world.tables.Nodes.get(t.Node), { State: "failed", Desired: "shutdown", Since: seconds - 5 - i, Err: "task: non-zero exit (1): no database" });
    mock.world.set("Tasks", { ...t, Since: seconds });
  }
  await visit(page, `${mock.url}/ui/services/web`);
  const notice = page.getByRole("region", { name: "Problem" });
  await notice.getByText("All 3 tasks fail again and again: exit 1: no database").waitFor();
  await notice.getByText("fatal: no database").waitFor();
  await notice.getByText(/3 failures in the last/).waitFor();
  await sees(page, /failed a moment ago: exit 1/);
  await shot(page, "failing");
  await notice.getByRole("button", { name: "why" }).click();
  await sees(page, "Latest errors");
  quiet();
  await close();
});

test("a service whose tasks are all on one node says so, and offers a restart", async () => {
  const { page, mock, quiet, close } = await open({ scene: "calm" });
  const service = mock.world.find("Services", "web");
  const [node] = [...mock.world.tables.Nodes.values()];
  for (const t of mock.world.tasksOf(service.ID)) mock.world.set("Tasks", { ...t, Node: node.ID });
  await visit(page, `${mock.url}/ui/services/web`);
  await sees(page, "If it fails, none is left until others have started.");
  await shot(page, "one-node");
  await page.getByRole("note").getByRole("button", { name: "Restart" }).click();
  await sees(page, "docker service update --force web");
  quiet();
  await close();
});

test("long errors leave the other columns whole, and equal ones are one row", async () => {
  const cause = "look up manifest of registry.example.com/shop/mailer:2.1: Get \"https://registry.example.com/v2/shop/mailer/manifests/2.1\": dial tcp: lookup registry.example.com: no such host; check the name of the registry, and DNS on this host";
  for (const [name, context] of [["wide", {}], ["narrow", MODES.phone]]) {
    const { page, mock, quiet, close } = await open({ scene: "calm", context });
    const service = mock.world.find("Services", "shop_db");
    for (const wait of [10, 15, 18]) {
      mock.world.task(service, 1, [...mock.world.tables.Nodes.values()][0], { State: "rejected", Desired: "shutdown", Since: Date.now() / 1000 - wait, Err: `registry registry.example.com did not answer; the next attempt is possible in ${wait} s: ${cause}` });
    }
    await visit(page, `${mock.url}/ui/services/shop_db?tab=why`);
    await sees(page, "cannot find the host registry.example.com");
    await sees(page, "(3 times)");
    assert.equal(await page.locator(".d-errors tbody tr").count(), 1);
    const heights = await page.locator(".d-errors tbody td").evaluateAll((cells) => cells.slice(0, 3).map((cell) => cell.getBoundingClientRect().height));
    assert.ok(heights.every((height) => height < 50), `${name}: broken words: ${heights}`);
    await page.locator(".d-errors summary").click();
    await sees(page, /check the name of the registry/);
    await shot(page, `why-long-${name}`);
    quiet();
    await close();
  }
});

test("the terminal runs a shell, follows the size of its window, and says when the shell has ended", async () => {
  const { page, mock, quiet, close } = await open();
  const task = mock.world.tasksOf(mock.world.find("Services", "shop_api").ID)[0];
  await visit(page, `${mock.url}/ui/terminal/${task.ID}`);
  const rows = page.locator(".xterm-rows");
  const has = (text) => rows.getByText(text).first().waitFor();
  await has("/ #");
  await page.keyboard.type("hello\r");
  await has("sh: hello: not found");
  await page.keyboard.type("size\r");
  await rows.getByText(/^\d+x\d+/).first().waitFor();
  const before = await rows.getByText(/^\d+x\d+/).first().innerText();
  await page.setViewportSize({ width: 700, height: 400 });
  await page.waitForFunction((old) => document.querySelector(".xterm-rows")?.childElementCount < old, Number(before.split("x")[1]));
  await page.keyboard.type("size\r");
  await rows.getByText(/^\d+x\d+/).nth(1).waitFor();
  assert.notEqual(await rows.getByText(/^\d+x\d+/).nth(1).innerText(), before);
  const [screen, window] = [await page.locator(".xterm-screen").boundingBox(), page.viewportSize()];
  assert.ok(screen.x + screen.width <= window.width && screen.y + screen.height <= window.height, "no row or column is cut off");
  await shot(page, "terminal");
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  const word = await rows.getByText("hello: not found").boundingBox();
  await page.mouse.dblclick(word.x + 40, word.y + 5);
  await page.keyboard.press("Control+Shift+C");
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "hello:");
  await page.evaluate(() => navigator.clipboard.writeText("pasted"));
  await page.keyboard.press("Control+Shift+V");
  await page.keyboard.press("Enter");
  await has("sh: pasted: not found");
  await page.keyboard.type("exit\r");
  await has("the shell has ended with exit code 3");
  await page.keyboard.press("Enter");
  await page.keyboard.type("again\r");
  await has("sh: again: not found");
  assert.match(await page.title(), /^shop_api\.\d · shell$/);
  quiet();
  await close();
});
