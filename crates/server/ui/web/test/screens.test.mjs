// Every screen and every empty or error state, in a real browser against the mock. With SKEP_SHOTS=DIRECTORY, screenshots are kept for review.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { cutOff, nameless, open, quit, sees, shot, visit } from "./browser.mjs";

after(quit);

const SCREENS = [
  ["applications", "/ui/", "version 3"],
  ["map", "/ui/map", "worker-3"],
  ["map by stack", "/ui/map?group=stack&colour=cpu&q=shop", "shop"],
  ["keys", "/ui/keys", "There is no key yet"],
  ["services", "/ui/services", "mail_sync"],
  ["service", "/ui/services/shop_web", "shop_web"],
  ["nodes", "/ui/nodes", "worker-1"],
  ["node", "/ui/nodes/worker-1", "disk=ssd"],
  ["load of a node", "/ui/nodes/worker-1?tab=charts", "CPU"],
  ["networks", "/ui/networks", "shop_default"],
  ["ports", "/ui/networks?tab=ports", "8888"],
  ["secrets", "/ui/secrets", "shop_db_password"],
  ["configs", "/ui/configs", "shop_nginx.conf"],
  ["events", "/ui/events", "die"],
  ["containers", "/ui/this-host", "traefik"],
  ["images", "/ui/this-host?tab=images", "postgres:16"],
  ["volumes", "/ui/this-host?tab=volumes", "grafana"],
  ["unknown", "/ui/nonsense", "There is no such page"],
  ["unknown node", "/ui/nodes/nonsense", "There is no node nonsense"],
];

const MODES = {
  light: {},
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 390, height: 780 }, deviceScaleFactor: 2, isMobile: true, hasTouch: true },
};

for (const [mode, context] of Object.entries(MODES)) {
  test(`every screen works: ${mode}`, async () => {
    const { page, mock, quiet, close } = await open({ context });
    for (const [name, path, text] of SCREENS) {
      await visit(page, mock.url + path);
      await sees(page, text);
      assert.deepEqual(await nameless(page), [], `${name}: controls without a name`);
      assert.equal(await page.locator("h1").count() > 0 || (await page.locator("[role=table]").count()) > 0, true, `${name}: neither heading nor table`);
      const size = await page.evaluate(() => [document.documentElement.scrollWidth, document.documentElement.scrollHeight]);
      const { width, height } = page.viewportSize();
      assert.deepEqual(size, [width, height], `${name}: the page is larger than the window`);
      await shot(page, `${name}-${mode}`);
    }
    quiet();
    await close();
  });
}

test("lists and the navigation fit narrow windows", async () => {
  const { page, mock, quiet, close } = await open({ context: { viewport: { width: 650, height: 700 } } });
  for (const [path, text] of [["services", "mail_sync"], ["services/shop_web", "shop_web.7"], ["nodes", "worker-1"], ["nodes/worker-1", "blog_web"], ["stacks", "blog"], ["this-host", "traefik"]]) {
    await visit(page, `${mock.url}/ui/${path}`);
    await sees(page, text);
    for (const width of [650, 768, 900, 1024, 1141, 1221, 1280, 1401, 1601]) {
      await page.setViewportSize({ width, height: 700 });
      // The columns follow in a later frame.
      await page.waitForFunction(() => [".scroll", ".main-nav"].every((name) => {
        const element = document.querySelector(name);
        return element.scrollWidth <= element.clientWidth;
      }));
    }
  }
  quiet();
  await close();
});

test("lists show long names and reasons in full", async () => {
  const { page, mock, quiet, close } = await open({ context: { viewport: { width: 1360, height: 2000 } } });
  const service = mock.world.service("monitoring_node-exporter", "exporter:1", 1);
  mock.world.task(service, 1, undefined, { State: "pending", Since: 1, Err: "waiting for worker-3, which has its volume monitoring_data and is down" });
  for (const [path, text] of [["volumes", "its node worker-3 is down"], ["nodes", "worker-1"], ["hosts", "blog.example.com"], ["services", "which has its volume"]]) {
    await visit(page, `${mock.url}/ui/${path}`);
    await sees(page, text);
    assert.deepEqual(await cutOff(page), [], path);
  }
  assert.equal(await page.locator(".row b").getByText(service.Name).evaluate((name) => name.getClientRects().length), 1, "lines of the name");
  quiet();
  await close();
});

test("the end of a successful health check is no failure", async () => {
  const { page, quiet, close } = await open({ path: "/ui/events" });
  await sees(page, "exec_die");
  assert.deepEqual(new Set(await page.locator(".row .failed").allTextContents()), new Set(["die"]));
  quiet();
  await close();
});

test("a node that is down has no charts, but its name and what has happened", async () => {
  const { page, mock, close } = await open();
  const { ID, Name } = mock.world.find("Nodes", "worker-3");
  mock.world.events.push({ Type: "node", Action: "update", Actor: { ID, Attributes: { name: Name, "state.old": "ready", "state.new": "down" } }, timeNano: (Date.now() - 1000) * 1e6 });
  await visit(page, `${mock.url}/ui/nodes/worker-3?tab=charts`);
  await sees(page, "The charts are missing: node worker-3 is not ready");
  await sees(page, "What has happened");
  await close();
});

const EMPTY = [
  ["no swarm", { state: "no-swarm" }, "/ui/", ["This host is not part of a swarm", "skep swarm init", "traefik"]],
  ["worker", { state: "worker" }, "/ui/services", ["This host is a worker", "m2 10.0.0.2:2377", "traefik"]],
  ["locked swarm", { state: "locked" }, "/ui/", ["skep swarm unlock"]],
  ["no application", { scene: "empty" }, "/ui/", ["No services yet", "skep up"]],
  ["no service on the map", { scene: "empty" }, "/ui/map", ["No services yet", "skep service create"]],
  ["no service in the list", { scene: "empty" }, "/ui/services", ["No services yet"]],
  ["no secret", { scene: "empty" }, "/ui/secrets", ["skep secret create"]],
  ["no config", { scene: "empty" }, "/ui/configs", ["skep config create"]],
  ["no published port", { scene: "empty" }, "/ui/networks?tab=ports", ["No published ports"]],
  ["no quorum", { state: "no-quorum" }, "/ui/services", ["2 of 3 managers cannot be reached", "shop_web"]],
  ["filter without a match", {}, "/ui/services?q=nonsense", ["to clear the filter"]],
  ["viewer", { state: "viewer" }, "/ui/nodes", ["read only", "worker-1"]],
];

for (const [name, options, path, texts] of EMPTY) {
  test(`state is explained: ${name}`, async () => {
    const { page, quiet, close } = await open({ ...options, path });
    for (const text of texts) await sees(page, text);
    assert.deepEqual(await nameless(page), []);
    await shot(page, name);
    quiet();
    await close();
  });
}

test("a used link and an ended session show how to get a new link", async () => {
  const { page, mock, close } = await open({ state: "no-session" });
  await sees(page, "This page needs a new link");
  await sees(page, "skep ui");
  mock.setState("ok");
  await page.goto("about:blank");
  await visit(page, mock.link);
  await sees(page, "worker-3");
  assert.equal(page.url(), `${mock.url}/ui/`, "the key stays in the address bar");
  mock.setState("no-session");
  await sees(page, "This page needs a new link");
  await close();
});

test("a refused link leaves the session, and a new link in the same tab begins one", async () => {
  const { page, mock, close } = await open();
  await sees(page, "worker-3");
  await page.goto("about:blank");
  await visit(page, `${mock.url}/ui/#k=used`);
  await sees(page, "You are still signed in");
  await sees(page, "worker-3");
  assert.equal(await page.evaluate(() => localStorage.getItem("skep.key")), "page-key");
  mock.setState("no-session");
  await sees(page, "This page needs a new link");
  mock.setState("ok");
  // As when somebody pastes the link into the address bar: the browser does not load the page again.
  await page.evaluate(() => { location.hash = "#k=link"; });
  await sees(page, "worker-3");
  assert.equal(page.url(), `${mock.url}/ui/`, "the key stays in the address bar");
  await close();
});

test("a session that another tab has begun replaces that of this tab", async () => {
  // The first screen repeats its requests, and would notice the new session before the click.
  const { page, mock, close } = await open({ path: "/ui/nodes" });
  await sees(page, "live");
  const other = await page.context().newPage();
  await visit(other, `${mock.url}/ui/#k=next`);
  await sees(other, "worker-3");
  // The cookie of the new session has made the old key invalid.
  const refused = page.waitForResponse((response) => response.status() === 401);
  const resumed = page.waitForResponse((response) => response.url().endsWith("/ui/session") && response.ok());
  await page.getByRole("link", { name: "This host" }).click();
  await refused;
  await resumed;
  assert.equal(await page.evaluate(() => localStorage.getItem("skep.key")), "next-key");
  await page.reload();
  await sees(page, "traefik");
  await close();
});

test("a session can be ended", async () => {
  const { page, quiet, close } = await open({ state: "viewer" });
  await page.getByRole("button", { name: "live" }).click();
  await sees(page, "3 of 3 reachable");
  assert.deepEqual(await nameless(page), []);
  await page.getByRole("button", { name: "End this session" }).click();
  await sees(page, "This page needs a new link");
  quiet();
  await close();
});

test("a lost connection is announced, and the page continues when it returns", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services" });
  await sees(page, "live");
  mock.setState("lost");
  await sees(page, /not connected, next attempt in \d+ s/);
  await sees(page, "shop_web");
  mock.world.set("Services", { ...mock.world.find("Services", "registry"), Name: "renamed" });
  mock.setState("ok");
  // On a busy machine, the page can have connected before the click.
  const retry = page.getByRole("button", { name: /not connected|connecting/ }).click({ timeout: 2_000 });
  await retry.catch((error) => assert.equal(error.name, "TimeoutError"));
  await sees(page, "renamed");
  await sees(page, "live");
  quiet(/WebSocket connection/);
  await close();
});

test("requests that the browser ends, as after a change of the network, are sent again", async () => {
  const { page, mock, quiet, close } = await open();
  // The repeated requests of the first screen must not be counted.
  await page.goto("about:blank");
  const seen = new Set();
  await page.route(/details\.js|charts\.js|\/ui\/session|\/skep\/v1\//, (route) => {
    const url = route.request().url();
    return seen.has(url) ? route.continue() : (seen.add(url), route.abort("internetdisconnected"));
  });
  await visit(page, `${mock.url}/ui/nodes/worker-1?tab=charts`);
  await sees(page, "CPU");
  await page.locator("canvas").first().waitFor();
  assert.equal(seen.size, 6, [...seen].join());
  quiet(/ERR_INTERNET_DISCONNECTED/);
  await close();
});

test("a host that leaves its swarm and joins it again is followed without reloading", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services" });
  await sees(page, "shop_web");
  mock.setState("no-swarm");
  await sees(page, "This host is not part of a swarm");
  mock.setState("ok");
  await sees(page, "shop_web");
  quiet(/WebSocket connection/);
  await close();
});

test("changes appear without reloading", async () => {
  const { page, mock, quiet, close } = await open({ scene: "calm", path: "/ui/nodes" });
  await sees(page, "m3");
  const node = mock.world.find("Nodes", "m3");
  mock.world.set("Nodes", { ...node, State: "down", Since: Date.now() / 1000 });
  await sees(page, /^down for/);
  mock.world.remove("Nodes", node.ID);
  await page.getByText("m3").waitFor({ state: "detached" });
  quiet();
  await close();
});

test("a rejected change shows the server's text next to the button", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/nodes/worker-2" });
  mock.setState("rejected");
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Pause" }).click();
  await dialog.getByRole("button", { name: "Pause", exact: true }).click();
  await sees(page, "update out of sequence");
  mock.setState("ok");
  await dialog.getByRole("button", { name: "Pause", exact: true }).click();
  await sees(page, /worker · paused/);
  quiet(/status of 500|status of 404/);
  await close();
});

test("containers are stopped with the mouse as well as with keys", async () => {
  const { page, quiet, close } = await open({ path: "/ui/this-host" });
  const stop = page.getByRole("button", { name: "stop", exact: true });
  await sees(page, "traefik");
  assert.equal(await stop.isDisabled(), true);
  await page.getByText("Up 3 days").click();
  await stop.click();
  await sees(page, "Stop traefik?");
  await page.keyboard.press("Enter");
  await sees(page, "Exited (137) 1 second ago");
  quiet();
  await close();
});

test("adding a host is explained, without a token", async () => {
  const { page, quiet, close } = await open({ path: "/ui/nodes" });
  await page.getByRole("button", { name: "Add a host" }).click();
  await sees(page, "skep host add");
  assert.deepEqual(await nameless(page), []);
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  quiet();
  await close();
});

test("everything is within reach of the keyboard", async () => {
  const { page, quiet, close } = await open();
  const keys = async (...names) => { for (const name of names) await page.keyboard.press(name); };
  await sees(page, "worker-3");
  await keys("g", "s");
  await page.waitForURL(/\/ui\/services$/);
  await sees(page, "blog_db");
  await keys("/");
  await page.keyboard.type("state:bad");
  await page.waitForURL(/q=state%3Abad/);
  await page.getByText("blog_db").waitFor({ state: "detached" });
  await keys("Enter", "j", "Enter");
  await page.waitForURL(/\/ui\/services\/shop_pay$/);
  await keys("g", "n");
  await sees(page, "worker-1");
  await keys("j", "j", "k", "Enter");
  await page.waitForURL(/\/ui\/nodes\/worker-3$/);
  quiet();
  await close();
});

test("the map opens tasks with mouse and keyboard", async () => {
  const { page, quiet, close } = await open({ scene: "calm", path: "/ui/?colour=age" });
  // Links from the time when the map was the first screen.
  await page.waitForURL(/\/ui\/map\?colour=age$/);
  const map = page.getByRole("application");
  await sees(page, "4 running");
  await map.focus();
  await page.keyboard.press("ArrowRight");
  await sees(page, /^running/);
  await page.keyboard.press("Enter");
  await page.waitForURL(/\/ui\/services\/\w+\?task=/);
  await page.goBack();
  await map.click({ position: { x: 20, y: 14 } });
  await page.waitForURL(/\/ui\/nodes\/m1$/);
  quiet();
  await close();
});

test("problems come first until another order is chosen", async () => {
  const { page, quiet, close } = await open({ path: "/ui/services" });
  const first = page.locator(".row").first();
  await first.getByText("mail_sync").waitFor();
  await page.locator(".row.last").getByText("shop_pay").waitFor();
  await page.getByRole("button", { name: "Image" }).click();
  await first.getByText("shop_pay").or(first.getByText("mail_sync")).waitFor({ state: "detached" });
  await visit(page, page.url().replace(/services.*/, "stacks"));
  await first.getByText("blog_data: backup: failed").waitFor();
  await page.locator(".row").nth(1).getByText("sync: exit 1: cannot read").waitFor();
  await page.locator(".row").nth(3).getByText("the last deploy has failed").waitFor();
  quiet();
  await close();
});

test("filter and sort order are part of the link", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/services?q=stack%3Adata&sort=-replicas" });
  await sees(page, "data_ingest");
  const first = page.locator(".row").first();
  assert.match(await first.innerText(), /data_ingest/);
  assert.equal(await page.locator("[aria-sort=descending]").innerText(), "Replicas\n↓".replace("\n", ""));
  await page.getByRole("button", { name: "Name" }).click();
  await page.waitForURL(`${mock.url}/ui/services?q=stack%3Adata&sort=name`);
  quiet();
  await close();
});
