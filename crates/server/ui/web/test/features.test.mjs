// Host names, volumes, jobs, autoscaling and the answers of the first screen, in a browser against the mock.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { nameless, open, quit, sees, shot, visit } from "./browser.mjs";

after(quit);

const SCREENS = [
  ["answers", "/ui/", "No: 1 host name and 1 service are unreachable", "No: 3 of 4 volumes need attention", "blog_db would wait"],
  ["failures", "/ui/failures", "skep.volume.copies=2"],
  ["hosts", "/ui/hosts", "blog.example.com: DNS has no address for it <img src=x", "valid, renews in 58 days", "own, expires in 37 days"],
  ["host", "/ui/hosts/blog.example.com", "DNS has no address for it", "/<img src=x", "blog_web.2"],
  ["wildcard", "/ui/hosts/*.shop.example.com", "/cart"],
  ["swarm-volumes", "/ui/volumes", "its node worker-3 is down", "failed, the last good one was 2 days ago"],
  ["volume", "/ui/volumes/blog_data", "the bucket is full <img src=x"],
  ["traits", "/ui/services?q=shop_", "scales from 2 to 8 tasks", "backup: 11 h ago"],
  ["runs", "/ui/services/data_nightly?tab=runs", "succeeded", "next run in 15 h"],
  ["scaling", "/ui/services/shop_images?tab=scaling", "CPU 70%", "Down to 3 tasks in 3 min", "target: 35% of a core", "average of the tasks"],
  ["sleeping", "/ui/services/old_import", "Sleeps; a request starts it."],
  ["failed-deploy", "/ui/stacks/shop?tab=deploy", "exit (1) <img src=x", "fatal:", "Not rolled back", "Differences"],
  ["preview", "/ui/stacks/ci", "preview, ends in 2 days"],
  ["label-users", "/ui/secrets?q=backup", /shop_db, blog_db/],
];
const PHONE = { viewport: { width: 390, height: 780 }, isMobile: true, hasTouch: true, colorScheme: "dark" };
const button = (page, name) => page.getByRole("button", { name, exact: true });
const id = (mock, node) => mock.world.find("Nodes", node).ID;

for (const [mode, context] of Object.entries({ wide: { viewport: { width: 1360, height: 800 } }, phone: PHONE })) {
  test(`the screens show what Skep adds to Docker's objects: ${mode}`, async () => {
    const { page, mock, quiet, close } = await open({ context });
    for (const [name, path, ...texts] of SCREENS) {
      await visit(page, mock.url + path);
      // Phones have no room for the details of an answer.
      for (const text of mode === "phone" && name === "answers" ? texts.slice(0, 2) : texts) await sees(page, text);
      assert.deepEqual(await nameless(page), [], `${name}: controls without a name`);
      assert.equal(await page.locator("main img").count(), 0, `${name}: an error became markup`);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), context.viewport.width, `${name}: wider than the window`);
      await shot(page, `${name}-${mode}`);
    }
    quiet();
    await close();
  });
}

test("a drain first moves all volumes, also that of a sleeping service", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/nodes/worker-5" });
  const availability = () => mock.world.find("Nodes", "worker-5").Availability;
  await button(page, "Drain…").click();
  await sees(page, "its standby on m2 gets the last changes of shop_pgdata and takes over");
  await button(page, "Cancel").click();
  mock.world.hasNoStandby = true;
  await button(page, "Drain…").click();
  const sleeping = page.getByLabel("Move import_files of old_import (no task at present) first");
  assert.equal(await sleeping.inputValue(), id(mock, "worker-1"), "the proposal is that of the managers");
  await sleeping.selectOption("");
  await sees(page, "The files of import_files stay on worker-5.");
  await shot(page, "drain-volumes");

  // A refused move leaves the node active.
  await sleeping.selectOption({ label: "worker-6" });
  await page.getByLabel("Move shop_pgdata of").selectOption({ label: "worker-2" });
  await button(page, "Move and drain").click();
  await sees(page, "worker-5 was not drained: worker-6 has a volume import_files");
  assert.equal(availability(), "active");
  await page.getByLabel(/aside for a day/).check();
  await sees(page, "skep volume move --replace import_files worker-6");

  // So does a cancelled one.
  mock.world.holdsMoves = true;
  await sleeping.selectOption({ label: "worker-4" });
  await button(page, "Move and drain").click();
  await button(page, "Cancel the move").click();
  await sees(page, "worker-5 was not drained: import_files did not move: a user cancelled it");
  assert.equal(availability(), "active");

  mock.world.holdsMoves = false;
  await button(page, "Move and drain").click();
  await sees(page, "worker-5 is being drained.");
  assert.equal(availability(), "drain");
  assert.deepEqual(mock.world.requests.map((r) => [r.move, mock.world.find("Nodes", r.Node).Name]), [["shop_pgdata", "worker-2"], ["import_files", "worker-4"], ["import_files", "worker-4"]]);
  quiet(/409/);
  await close();
});

test("a drain whose dialog is closed during a move leaves the node active", async () => {
  const { page, mock, close } = await open({ path: "/ui/nodes/worker-5", context: PHONE });
  mock.world.holdsMoves = true;
  await button(page, "Drain…").click();
  await button(page, "Move and drain").click();
  await sees(page, /Copying 9.3 GiB \(40 %\)/);
  await shot(page, "drain-phone");
  await button(page, "Close").click();
  await sees(page, "worker-5 was not drained. The managers finish the move that has begun.");
  assert.equal(mock.world.find("Nodes", "worker-5").Availability, "active");
  assert.equal(mock.world.requests.length, 1);
  await close();
});

test("the removal of a manager names its volumes, and demotes it first", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/nodes/worker-3" });
  mock.world.set("Nodes", { ...mock.world.find("Nodes", "worker-3"), Role: "manager" });
  await sees(page, /^manager · /);
  await button(page, "Remove…").click();
  await sees(page, "The swarm loses the current files of grafana_data. Last backup: none. monitor_grafana will wait for its files.");
  await page.getByLabel("Type worker-3 to confirm").fill("worker-3");
  await button(page, "Demote and remove").click();
  await sees(page, "worker-3 is removed.");
  quiet();
  await close();
});

test("a restore sends the backup of its question, and a move replaces files only with permission", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/volumes/shop_pgdata", context: PHONE });
  await button(page, "Restore…").click();
  await sees(page, /on worker-5 gets the files of .*\(11 h ago/);
  await page.getByLabel(/^Backup/).selectOption({ index: 3 });
  await sees(page, /on worker-5 gets the files of .*\(2 days ago/);
  await sees(page, "This restarts shop_db on worker-5. Replaced files are kept for at least a day.");
  assert.equal(await button(page, "Restore").isDisabled(), true);
  await page.getByLabel("Type shop_pgdata to confirm").fill("shop_pgdata");
  await shot(page, "restore-phone");
  await button(page, "Restore").click();
  await sees(page, "shop_pgdata: restored on worker-5.");
  const [{ Backups, Node }] = mock.world.requests;
  assert.deepEqual([Node, Backups.map((b) => b.Size)], [id(mock, "worker-5"), [1e10 - 59e7]]);

  await button(page, "Move…").click();
  await page.getByLabel("From worker-5 to").selectOption({ label: "worker-6" });
  await button(page, "Move").click();
  await page.getByLabel(/aside for a day/).check();
  await sees(page, "skep volume move --replace shop_pgdata worker-6");
  await shot(page, "move-phone");
  await button(page, "Move").click();
  await sees(page, "shop_pgdata: moved to worker-6.");
  quiet(/409/);
  await close();
});

test("the directory of a removed stack is restored, under the name that the user knows", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/volumes/shop_pgdata" });
  Object.assign(mock.world.volumes[0], { Services: [], Directory: "/srv/shop/uploads" });
  await sees(page, "11 h ago, ended");
  await page.getByRole("heading", { name: "/srv/shop/uploads" }).waitFor();
  await button(page, "Restore…").click();
  await sees(page, "/srv/shop/uploads on worker-5 gets the files of");
  assert.equal(await page.getByText("which has the volume").count(), 0, "only the managers know the default node");
  await page.getByLabel("Type uploads to confirm").fill("uploads");
  await button(page, "Restore").click();
  await sees(page, "shop_pgdata: restored on worker-5.");
  const [request] = mock.world.requests;
  assert.deepEqual([request["to-volume"], request.Node, request.Origin], ["shop_pgdata", id(mock, "worker-5"), "origin1"]);
  quiet();
  await close();
});

test("a backup and a check report their results, also after their dialog is closed", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/volumes/shop_pgdata" });
  await button(page, "Check…").click();
  await button(page, "Check").click();
  await sees(page, /1 of 3 backups damaged. The backup of .*: a pack is missing/);
  await button(page, "Cancel").click();
  await sees(page, "ago: 1 of 3 backups damaged");
  await button(page, "Restore…").click();
  await page.getByLabel(/^Backup/).selectOption(await page.locator("option", { hasText: "damaged" }).getAttribute("value"));
  await sees(page, "This backup is damaged: a pack is missing.");
  await button(page, "Cancel").click();

  await button(page, "Back up…").click();
  await sees(page, "kept for at least a week");
  await shot(page, "back-up");
  const held = new Promise((resolve) => page.route("**/make", resolve, { times: 1 }));
  await button(page, "Back up").click();
  await button(page, "Close").click();
  await button(page, "Move…").click();
  await (await held).continue();
  await sees(page, "shop_pgdata on worker-5 is backed up: 9.3 GiB, of which 38 MiB were sent.");
  assert.equal(await page.locator("dialog[open]").count(), 1, "the end of the backup leaves another dialog open");

  await visit(page, `${mock.url}/ui/volumes/blog_data`);
  await button(page, "Back up…").click();
  await button(page, "Back up").click();
  await sees(page, "blog_data is not backed up: the bucket is full <img");
  quiet(/409/);
  await close();
});

test("a failed deploy is rolled back, the steps appear as they happen, and a deploy is cancelled", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/stacks/shop" });
  mock.world.questions = ["shop_db: the file does not have its label skep.backup, so it will get no further backups"];
  await button(page, "steps").click();
  await button(page, "Roll back…").click();
  await sees(page, "skep stack rollback shop 3");
  await sees(page, "it will get no further backups");
  await page.locator("dialog input").fill("shop");
  await button(page, /^Change \d+ services?$/).click();
  await sees(page, "Waiting for shop_proxy");
  assert.deepEqual(mock.world.requests, [{ rollback: "shop", Deploy: "3", Prune: false, Accepted: mock.world.questions }]);
  await shot(page, "running-deploy");
  mock.world.deploys.shop.Steps[0].State = "done";
  await sees(page, "Converged");
  await button(page, "Cancel the deploy…").click();
  await button(page, "Cancel the deploy").click();
  await sees(page, "the deploy was cancelled");
  quiet();
  await close();
});

test("maintenance begins and ends, a certificate is renewed, and Scale mentions autoscaling", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/hosts?q=import" });
  await page.getByRole("link", { name: "Details of import.example.com" }).focus();
  await page.locator(".row.active").getByText("sleeps; a request starts it").waitFor();
  await page.keyboard.press("m");
  await page.getByLabel("Config with the page").selectOption("shop_nginx.conf");
  await button(page, "Begin maintenance").click();
  await page.locator(".row").getByText("in maintenance", { exact: true }).last().waitFor();
  await page.getByRole("link", { name: "Details of import.example.com" }).press("Enter");
  await button(page, "End maintenance…").click();
  await button(page, "End maintenance").click();
  await sees(page, "sleeps; a request starts it");
  await button(page, "Renew…").click();
  await button(page, "Renew").click();
  await sees(page, "A new certificate for import.example.com is requested.");
  assert.deepEqual(mock.world.requests, [{ renew: ["import.example.com"] }]);
  // One of its three errors is older than an hour.
  await visit(page, `${mock.url}/ui/hosts?q=blog`);
  await page.locator(".row span.failed").getByText("2", { exact: true }).waitFor();
  await visit(page, `${mock.url}/ui/services/shop_images`);
  await button(page, "Scale…").click();
  await sees(page, "Autoscaling keeps this service at 2 to 8 tasks");
  quiet();
  await close();
});

test("a viewer sees host names, backups and runs, and has no action", async () => {
  const { page, mock, quiet, close } = await open({ state: "viewer" });
  await sees(page, "No: 3 of 4 volumes need attention");
  for (const [path, text] of [["keys", "Only admins see the keys"], ["hosts", "blog.example.com"], ["hosts/blog.example.com", "Only admins see requests."], ["stacks/shop?tab=deploy", "fatal:"], ["volumes", "11 h ago"], ["volumes/shop_pgdata", "on m2 is up to date"], ["services/data_nightly?tab=runs", "succeeded"]]) {
    await visit(page, `${mock.url}/ui/${path}`);
    await sees(page, text);
    assert.equal(await page.getByRole("button", { name: /protect|backups|key|roll back|back up|check|restore|move|maintenance|renew|run now|pause/i }).count(), 0, path);
  }
  quiet();
  await close();
});

test("the volume of a preview needs no backup", async () => {
  const { page, mock, quiet, close } = await open();
  await sees(page, "No: 3 of 4 volumes need attention");
  mock.world.volumes.push({ Name: "ci_data", NodeID: id(mock, "worker-1"), Services: ["ci_server"] });
  await page.getByRole("row", { name: "ci", exact: true }).getByText("a preview has no backups").waitFor();
  assert.equal(await page.getByText("No: 3 of 4 volumes need attention").count(), 1);
  await visit(page, `${mock.url}/ui/volumes/ci_data`);
  await sees(page, "a preview has no backups");
  assert.equal(await page.getByText("skep protect").count(), 0);
  quiet();
  await close();
});

test("an answer is unknown while its request fails", async () => {
  const { page, close } = await open({ scene: "calm" });
  await sees(page, "Any single host may fail");
  await page.route("**/swarm/failures", (route) => route.fulfill({ status: 503, json: { message: "no leader" } }));
  await sees(page, "Unknown: no leader");
  assert.equal(await page.getByText("Any single host may fail").count(), 0);
  await close();
});

test("the first screen has addresses, versions, deploys and data, and names incidents", async () => {
  const { page, mock, quiet, close } = await open();
  const row = (name) => page.getByRole("row", { name, exact: true });
  await row("shop").getByText("The deploy failed: job shop_migrate has failed").waitFor();
  assert.equal(await row("shop").getByRole("link", { name: "shop.example.com", exact: true }).getAttribute("href"), "https://shop.example.com");
  assert.match(await row("shop").innerText(), /ports 80, 443, 8000.*version 3.*0123456789ab.*failed 6 min ago.*by ci.*safe/s);
  await row("blog").getByText("backup: failed").waitFor();
  await row("registry").getByText("port 5000").waitFor();
  const change = (text) => page.getByRole("region", { name: "Latest changes" }).getByRole("listitem").filter({ hasText: text });
  for (const text of ["up to 55 s of changes are lost", "the backup of blog_data failed", "shop: the deploy failed"]) await change(text).locator(".mark.failed").waitFor();
  mock.world.events.push({ Type: "stack", Action: "deploy", Actor: { Attributes: { name: "mail", restores: "2" } }, timeNano: Date.now() * 1e6 });
  await change("mail: rolled back to version 2").waitFor();
  assert.deepEqual([await change("changes are lost").count(), await change("settings changed").count()], [1, 0]);
  quiet();
  await close();
});

test("protection is turned on and off, a directory moves back, and a key is added and removed", async () => {
  const { page, mock, quiet, close } = await open({ path: "/ui/volumes" });
  await button(page, "Protect…").click();
  await button(page, "Protect").click();
  await sees(page, "get standbys, but no backups");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  assert.deepEqual(mock.world.labels, { "com.skep.protect.to": "none" });
  mock.world.requests.splice(0);
  await button(page, "Turn off…").click();
  await sees(page, "skep protect --off");
  await page.getByLabel("Type off to confirm").fill("off");
  await button(page, "Turn off").click();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  assert.deepEqual(mock.world.labels, {});

  Object.assign(mock.world.volumes[0], { Directory: "/srv/shop/data", Copies: [{ NodeID: id(mock, "m1"), IsDirectory: true }] });
  await page.getByRole("link", { name: "/srv/shop/data" }).press("Enter");
  await button(page, "Move back…").click();
  await sees(page, "skep volume move shop_pgdata m1");

  await visit(page, `${mock.url}/ui/stacks/shop?tab=keys`);
  await button(page, "Add a key…").click();
  await page.getByLabel(/^Public key/).fill("-----BEGIN OPENSSH PRIVATE KEY-----");
  await button(page, "Add").click();
  await sees(page, "This is a private key, so it was not sent.");
  await page.getByLabel(/^Public key/).fill("ssh-ed25519 AAAA <b>ci</b>");
  await page.getByLabel(/^Host names and ports/).fill("*.example.com, 8080");
  await sees(page, "skep stack key add --host '*.example.com' --port 8080 shop deploy.pub");
  await button(page, "Add").click();
  await page.getByRole("heading", { name: "<b>ci</b>" }).waitFor();
  assert.deepEqual(mock.world.keys.map((key) => [key.Stack, key.Hosts, key.Ports]), [["shop", ["*.example.com"], [8080]]]);
  await button(page, "Remove…").click();
  await button(page, "Remove").click();
  await sees(page, "There is no key yet.");
  quiet();
  await close();
});

test("a node that others do not reach is named, and the doctor gives the remedy", async () => {
  const { page, mock, quiet, close } = await open({ scene: "calm" });
  const change = (name, more) => mock.world.set("Nodes", { ...mock.world.find("Nodes", name), ...more });
  change("m1", { Silent: [id(mock, "m2")] });
  await sees(page, "m1 does not reach m2");
  change("m2", { CutOff: true });
  await sees(page, "m2 is cut off");
  assert.equal(await page.getByText("m1 does not reach m2").count(), 0);
  await page.getByRole("region", { name: "Problems" }).getByRole("link", { name: "m2" }).click();
  await button(page, "Check the network…").click();
  await sees(page, "ufw allow 4789/udp");
  quiet();
  await close();
});

test("the key of the backups of the stacks is in use, and a refusal has names in place of IDs", async () => {
  const { page, mock, close } = await open({ path: "/ui/secrets?q=stacks" });
  mock.world.labels = { "com.skep.protect.secret": "key" };
  mock.world.set("Secrets", { ID: "k", Name: "key-stacks" });
  await sees(page, "backups of the swarm");

  const [network, service] = [[...mock.world.tables.Networks.values()].find((n) => n.Stack === "shop"), mock.world.find("Services", "shop_db")];
  await page.route(`**/networks/${network.ID}`, (route) => route.fulfill({ status: 400, json: { message: `network ${network.ID} is in use by service ${service.ID}` } }));
  await visit(page, `${mock.url}/ui/networks?q=${network.Name}`);
  await page.locator(".row").first().waitFor();
  await page.keyboard.press("j");
  await page.keyboard.press("Delete");
  await page.locator("dialog input").fill(network.Name);
  await button(page, "Remove").click();
  await sees(page, `network ${network.Name} is in use by service shop_db`);
  await close();
});

test("a manager without a quorum blames no other one, and repeats no advice", async () => {
  const { page, mock, close } = await open({ state: "no-quorum" });
  await page.route("**/swarm/data", (route) => route.fulfill({ status: 503, json: { message: "no leader: run --force-new-cluster" } }));
  mock.world.set("Nodes", { ...mock.world.find("Nodes", "m2"), Reachable: false });
  for (const text of ["cannot be reached from m1", "m2 does not answer the manager of this page", "Unknown: no quorum"]) await sees(page, text);
  assert.equal(await page.getByText("force-new-cluster").count(), 0);
  await close();
});

test("a node's CPU has units, and large text does not push the navigation over the search button", async () => {
  const { page, quiet, close } = await open({ path: "/ui/nodes/worker-1?tab=charts" });
  for (const text of [/^\d+\.\d\d of \d+ cores/, "100% is one core"]) await sees(page, text);
  const isFree = await page.evaluate(() => {
    document.body.style.fontSize = "20px";
    const search = document.querySelector(".d-find");
    const { x, y, width, height } = search.getBoundingClientRect();
    return [4, width / 2, width - 4].every((dx) => search.contains(document.elementFromPoint(x + dx, y + height / 2)));
  });
  assert.ok(isFree);
  await shot(page, "large-text");
  quiet();
  await close();
});
