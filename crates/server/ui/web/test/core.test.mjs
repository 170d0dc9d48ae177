// Logic of the page's core, as pure functions. The sources are loaded with Vite, because Node does not read TypeScript.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { createServer } from "vite";

const vite = await createServer({ root: fileURLToPath(new URL("..", import.meta.url)), server: { middlewareMode: true, ws: false, watch: null }, appType: "custom", logLevel: "error", optimizeDeps: { noDiscovery: true } });
after(() => vite.close());
const load = (path) => vite.ssrLoadModule(`/src/${path}`);

const { now, synchronize } = await load("core/clock.ts");
const { Store } = await load("core/store.ts");
const { compare, matches, parseFilter } = await load("core/filter.ts");
const { bytes, count, duration, percent } = await load("core/format.ts");
const { latest } = await load("core/events.ts");
const { applications } = await load("home/model.ts");
const { onlyNode, problems } = await load("core/problems.ts");
const { sinceOf } = await load("core/summary.ts");
const { plainError, shortError } = await load("core/errors.ts");
const { lines } = await load("core/api.ts");
const { backupsOn, fate, leaving, losses, standbysOn } = await load("volumes/leaving.ts");
const effects = await load("actions/forecast.ts");
const { groups } = await load("cluster/groups.ts");
const { cellAt, hit, layout } = await load("cluster/layout.ts");

const task = (ID, more = {}) => ({ ID, Service: "s", Node: "n", Slot: Number(ID.slice(1)), State: "running", Desired: "running", Since: 100, ...more });
const service = (more = {}) => ({ ID: "s", Name: "web", Replicas: 2, ...more });

function store(tasks, more) {
  const made = new Store();
  made.load({ Index: 1, Swarm: { State: "active" }, Services: [service(more)], Nodes: [{ ID: "n", Name: "m1", State: "ready" }], Tasks: tasks });
  return made;
}

test("changes update counts, and only the last state of an object counts", () => {
  const s = store([task("t1"), task("t2", { State: "starting" })]);
  assert.deepEqual([s.summary("s").running, s.summary("s").kind], [1, "starting"]);
  s.apply({ Index: 5, Set: { Tasks: [task("t2")] } });
  assert.deepEqual([s.summary("s").running, s.summary("s").kind, s.index], [2, "running", 5]);
  s.apply({ Index: 6, Gone: { Tasks: ["t1"] } });
  assert.equal(s.summary("s").running, 1);
  assert.equal(s.tasksOn("n").size, 1);
});

test("latest changes name incidents, and a deploy stands for the changes of its services", () => {
  const event = (time, Type, Action, Attributes) => ({ Type, Action, Actor: { Attributes }, timeNano: time * 1e9 });
  const crash = (time, service) => event(time, "task", "fail", { name: `${service}.1`, service, node: "m1", error: "task: non-zero exit (1)" });
  const events = [
    event(5, "service", "update", { name: "shop_web", "replicas.old": "1", "replicas.new": "2" }),
    event(11, "service", "update", { name: "shop_web", client: "skep@m1" }),
    event(12, "service", "failover", { name: "shop_db", from: "m1", to: "m2", missing: "55s" }),
    crash(13, "shop_web"),
    crash(14, "shop_2_web"),
    event(15, "stack", "deploy_fail", { name: "shop", started: "1970-01-01T00:00:10Z", error: "web was rolled back" }),
    event(20, "volume", "backup_fail", { name: "pg", service: "shop_db", error: "full" }),
    crash(30, "solo"),
    crash(31, "solo"),
    event(40, "node", "update", { name: "m1", "network.new": "cut-off" }),
  ];
  const texts = (max) => latest(events, (service) => service.replace(/_?[a-z]+$/, ""), 50, max).map((c) => `${c.time} ${c.kind} ${c.name} ${c.text}`);
  const incidents = [
    "20 failed shop_db the backup of pg failed: full",
    "15 failed shop the deploy failed: web was rolled back",
    "12 failed shop_db failover from m1 to its standby on m2: up to 55 s of changes are lost",
  ];
  assert.deepEqual(texts(3), incidents, "later events displace no incident");
  assert.deepEqual(texts(9), [
    "40 lost m1 is cut off from most other nodes", "31 failed solo solo.1 failed on m1: exit 1", incidents[0], incidents[1],
    "14 failed shop_2_web shop_2_web.1 failed on m1: exit 1", incidents[2], "5 running shop_web 1 → 2 tasks",
  ]);
});

test("protection, keys, moves and restores have words of their own", () => {
  const text = (Type, Action, Attributes) => latest([{ Type, Action, Actor: { Attributes }, timeNano: 1e9 }], () => "", 2, 1)[0].text;
  const moved = { name: "db", volumes: "pg,wal", from: "m1", to: "m2" };
  assert.equal(text("stack", "deploy", { name: "shop", cause: "protect" }), "follows the new settings of the protection");
  assert.equal(text("stack", "key_add", { name: "shop", key: "1f", comment: "ci" }), "the key ci was added");
  assert.equal(text("service", "move", moved), "pg, wal moved from m1 to m2");
  assert.match(text("service", "restore", { ...moved, backup: "2026-01-02T03:04:05Z" }), /^pg, wal restored on m2 from the backup of .*\d/);
  assert.equal(text("service", "restore_fail", { ...moved, error: "full" }), "the restore of pg, wal was taken back: full");
});

test("applications that need attention come first, and services without a stack are applications", () => {
  const s = new Store();
  const Services = [["a_web", "a"], ["b_web", "b"], ["c_db", "c"], ["d_db", "d"], ["a"]].map(([Name, Stack]) => ({ ID: Name, Name, Stack, Replicas: 1 }));
  Object.assign(Services[0], { Ports: ["8080:80/tcp", "53:53/udp", "81/tcp"] });
  const data = [{ Name: "c_db", Unrecorded: [{ Object: "/srv/db", Verdict: "at-risk" }] }];
  s.load({ Index: 1, Swarm: { State: "active" }, Services, Tasks: Services.map(({ ID }) => task("t1", { ID, Service: ID })) });
  const sources = { data, stacks: [{ Name: "b", Latest: { State: "failed" } }], volumes: [{ Name: "pg", Services: ["d_db"], kind: "failed", text: "backup: failed" }] };
  const lines = applications(s, sources, 200).map((a) => [a.name, a.isStack, a.kind, ...a.ports, ...a.risks.map((r) => r.name)].join(" "));
  assert.deepEqual(lines, ["b true failed", "d true failed pg", "c true running /srv/db", "a true running 8080 53/udp", "a false running"]);
});

test("a missing standby and autoscaling without readings need attention", async () => {
  const { standbyState, volumesOf } = await load("volumes/model.ts");
  const state = (Verdict, Problems, Backup, Services = ["db"]) => {
    const [volume] = volumesOf({ Volumes: [{ Name: "pg", Services, Verdict, Problems, Backup }] }, [], [], 200);
    return `${volume.kind} ${volume.text}`;
  };
  const saved = { IsScheduled: true, Time: "1970-01-01T00:00:20Z" };
  const lost = { Reason: "backup-unusable", Verdict: "failed" };
  assert.equal(state("at-risk", [{ Reason: "no-standby", Text: "the standby is missing" }], saved), "waiting the standby is missing");
  assert.equal(state("failed", [lost], { ...saved, Problem: lost }), "failed backup: 3 min ago, but it cannot be restored");
  assert.deepEqual([state("safe", [], saved), state("unneeded", [], saved, [])], ["running ", "off no service uses it"]);
  const on = (Problem) => standbyState({ NodeID: "n", State: "current", Problem }, () => "m2").text;
  const drained = { Verdict: "at-risk", Text: "the standby on m2 cannot take over while that node is drained" };
  assert.deepEqual([on(null), on(drained)], ["on m2 is up to date", "on m2 cannot take over while that node is drained"]);

  const s = new Store();
  s.load({ Index: 1, Swarm: { State: "active" }, Services: [{ ID: "web", Name: "web", Replicas: 1 }], Tasks: [task("t1", { Service: "web" })] });
  const services = [{ ID: "web", Scale: { Note: { Reason: "no-readings", Since: "1970-01-01T00:03:00Z" } } }];
  assert.deepEqual([200, 300].map((time) => applications(s, { services }, time)[0].kind), ["running", "waiting"]);
});

test("only the tasks of a job's present run count", () => {
  const done = { State: "complete", Desired: "complete" };
  const state = (tasks, Iteration) => {
    const { running, target, kind } = store(tasks, { Mode: "replicated-job", Replicas: 1, Iteration }).summary("s");
    return `${running}/${target} ${kind}`;
  };
  assert.equal(state([], 0), "0/0 off");
  assert.equal(state([task("t1", done), task("t2", { Iteration: 1, Desired: "complete" })], 1), "0/1 starting");
  assert.equal(state([task("t1", done), task("t2", { ...done, Iteration: 1 }), task("t3", { State: "failed" })], 1), "1/1 done");
});

test("a drain proposes a node for each volume, unless its task has none", () => {
  const from = { ID: "a", Name: "a", State: "ready" };
  const record = (Name, user, more) => ({ Name, NodeID: "a", Services: user ? [user] : [], ...more });
  const records = [
    record("pg-1", "db"), record("pg-2", "db"), record("pinned", "old"), record("pages", "wiki"),
    record("unused"), record("elsewhere", "db", { NodeID: "b" }),
  ];
  const forecast = {
    Waits: [{ Service: "db", Slot: 1, From: "a", MoveTo: "b" }, { Service: "db", Slot: 2, From: "a", MoveTo: "c" }, { Service: "old", Slot: 1 }],
    Moves: [{ Service: "cache", From: "a", To: "b", Volumes: ["unrecorded"] }],
    Idle: [{ Service: "wiki", Volumes: ["pages"], MoveTo: "c" }],
  };
  const found = (node) => leaving(node, records, forecast, (id) => id).map((one) => `${one.volume}>${one.to}${one.idle ? " idle" : ""}`);
  assert.deepEqual(found(from), ["pg-1>b", "pg-2>c", "pinned>", "pages>c idle", "unrecorded>b"]);
  assert.deepEqual(found({ ...from, State: "down" }), ["pg-1>", "pg-2>", "pinned>", "pages> idle", "unrecorded>"]);
});

test("a drain says what happens to each volume", () => {
  const from = { ID: "a", Name: "a", State: "ready" };
  const users = { "pg-1": ["db"], "pg-2": ["db"], files: ["app", "cron"], cache: ["redis"], pinned: ["old"], blocked: ["mail"] };
  const records = Object.entries(users).map(([Name, Services]) => ({ Name, NodeID: "a", Services }));
  const standby = (Service, Slot, volume, more) => ({ Service, Slot, To: "b", Volumes: [volume], ...more });
  const forecast = {
    Waits: [["db", 2], ["mail", 1]].map(([Service, Slot]) => ({ Service, Slot, NeedsFiles: true })),
    Moves: [{ Service: "redis", Slot: 1, From: "a", To: "c", Volumes: ["cache"] }, ...["db", "app", "cron"].map((Service) => ({ Service, Slot: 1, From: "a", To: "b", FailsOver: true }))],
    Idle: [{ Service: "old", Volumes: ["pinned"], NeedsFiles: true }],
    Standbys: [standby("db", 1, "pg-1", { FailsOver: true }), standby("db", 2, "pg-2"), standby("app", 1, "files", { FailsOver: true }), standby("mail", 1, "blocked", { Reason: "b is full" })],
  };
  const volumes = leaving(from, records, forecast, String);
  assert.deepEqual(volumes.map((one) => fate(one, from, String)), [
    "db stops, and its standby on b gets the last changes of pg-1 and takes over.",
    "db stops, and its standby on b gets the last changes of pg-2 and takes over. It is not up to date, so that can take long.",
    "app, cron stop, and their standby on b gets the last changes of files and takes over.",
    "The files of cache stay on a. The next task of redis starts elsewhere without them.",
    "The files of pinned stay on a. The next task of old waits for them.",
    "The files of blocked stay on a. The next task of mail waits for them. No standby takes over: b is full.",
  ]);
  assert.match(effects.summary(forecast), /^4 tasks move to 2 nodes; 2 tasks will wait for the files of their volumes; 3 tasks are briefly interrupted while their volumes follow; /);
});

test("a move to the node with the backups gives a warning, also for the volumes that move along", () => {
  const volume = (Name, user, keeper) => ({ Name, Services: [user], Backup: { NodeID: keeper } });
  const volumes = [volume("pg", "db", null), volume("wal", "db", "b"), volume("mail", "mail", "b")];
  assert.match(backupsOn("b", "pg", volumes, String).join(), /^b has all backups of wal\. /);
  assert.deepEqual(backupsOn("c", "pg", volumes, String), []);
});

test("changes of a node name the volumes that it has, and its standbys", () => {
  const node = { ID: "a", Name: "a" };
  const volumes = [
    { Name: "pg", NodeID: "a", Services: ["db"], Protected: true, Backup: { IsScheduled: true, Time: "1970-01-01T00:00:20Z" } },
    { Name: "cache", NodeID: "a", Services: ["redis"] },
    { Name: "old", NodeID: "a", Services: [] },
    { Name: "mail", NodeID: "b", Services: ["mail"], Copies: [{ NodeID: "a" }], Standby: { NodeID: "a" } },
  ];
  assert.deepEqual(losses(node, volumes, String, 200), [
    "The swarm loses the current files of pg. Last backup: 3 min ago. db will wait for its files.",
    "The swarm loses the current files of cache. Last backup: none. redis will run without its files.",
    "The swarm loses the current files of old. Last backup: none.",
  ]);
  assert.match(standbysOn(node, volumes).join(), /^a has the standby of mail\. /);
  assert.deepEqual([losses, standbysOn].flatMap((find) => find({ ID: "c" }, volumes, String, 200)), []);
});

test("a task that moves leaves its old node", () => {
  const s = store([task("t1")]);
  s.apply({ Set: { Tasks: [task("t1", { Node: "other" })] } });
  assert.deepEqual([s.tasksOn("n").size, s.tasksOn("other").size], [0, 1]);
});

test("a snapshot removes what is no longer in it", () => {
  const s = store([task("t1"), task("t2")]);
  s.load({ Index: 9, Swarm: { State: "active" }, Services: [service()], Tasks: [task("t2")] });
  assert.deepEqual([[...s.Tasks.keys()], s.Nodes.size, s.summary("s").running], [["t2"], 0, 1]);
});

test("a service whose task fails again and again counts as failed, not as starting", () => {
  const s = store([task("t1"), task("t2", { State: "failed", Desired: "shutdown", Err: "exit 1" }), { ...task("t2"), ID: "t2b", State: "ready", Desired: "ready" }]);
  assert.equal(s.summary("s").kind, "failed");
  assert.match(problems(s, 200)[0].text, /1 of 2 tasks fails: exit 1/);
  s.apply({ Set: { Tasks: [{ ...task("t2"), ID: "t2b", Since: 150 }] } });
  assert.equal(s.summary("s").kind, "running");
  assert.deepEqual(problems(s, 200), []);
});

test("a service that fails again and again does not count as healthy in between", () => {
  const now = Date.now() / 1000;
  const failures = [1, 2].map((n) => task("t1", { ID: `old${n}`, State: "failed", Desired: "shutdown", Err: "exit 1", Since: now - 10 * n }));
  const s = store([task("t1", { Since: now }), task("t2"), ...failures]);
  assert.equal(s.summary("s").kind, "failed");
  assert.match(problems(s, now)[0].text, /1 of 2 tasks fails again and again: exit 1/);
  s.apply({ Set: { Tasks: failures.map((t) => ({ ...t, Since: now - 100 })) } });
  assert.equal(s.summary("s").kind, "running");
});

test("warnings of a node are problems, and a full disk explains an unreachable manager", () => {
  const s = store([task("t1"), task("t2")]);
  const text = (fields) => {
    s.apply({ Set: { Nodes: [{ ID: "n9", Name: "n9", State: "ready", ...fields }] } });
    return problems(s, 200)[0]?.text;
  };
  assert.equal(text({}), undefined);
  assert.equal(text({ DiskWarning: "images: 9GB", Warning: "late" }), "has an almost full disk (images: 9GB); reports: late");
  assert.equal(text({ Role: "manager", FullDisk: true }), "has a full disk");
  assert.equal(text({ DiskError: "/data: I/O error" }), "has a failing disk (/data: I/O error)");
});

test("a task that cannot be placed waits since its creation, not since the latest attempt", () => {
  const s = store([task("t1"), task("t2", { State: "pending", Node: undefined, Since: 190, Created: 80, Err: "no suitable node" })]);
  assert.match(problems(s, 200)[0].text, /has waited for 2 min/);
});

test("a slot that waits shows the managers' reason, not its earlier failure", () => {
  const failed = task("t2", { ID: "old", State: "failed", Desired: "shutdown", Err: "exit 137" });
  const s = store([task("t1"), failed, task("t2", { State: "pending", Node: undefined, Err: "its volume was on a removed node" })]);
  assert.match(problems(s, 200)[0].text, /has waited for .*: its volume was on a removed node/);
});

test("error texts have no words of protocols, and short ones name the cause", () => {
  const lookup = "registry r.example did not answer; the next attempt is possible in 25 s: look up manifest of r.example/a:1: Get \"https://r.example/v2/\": dial tcp: lookup r.example: no such host; check the name";
  assert.equal(shortError(lookup), "cannot find the host r.example");
  assert.ok(!plainError(lookup).includes("25 s") && plainError(lookup).includes("check the name"));
  assert.equal(plainError("rpc error: code = InvalidArgument desc = name is missing"), "name is missing");
  assert.equal(shortError("task: non-zero exit (1): no space left"), "exit 1: no space left");
  assert.equal(shortError("no suitable node (8 nodes lack the label disk=ssd)"), "8 nodes lack the label disk=ssd");
  assert.equal(shortError("no suitable node"), "no suitable node");
});

test("the progress of an update counts tasks of the new version only", () => {
  const s = store([task("t1", { Since: 120 }), task("t2", { Image: "old" })], { Update: { State: "updating", Started: 110 } });
  assert.deepEqual([s.summary("s").update.done, s.summary("s").update.paused], [1, false]);
});

test("a service is alone on its node only if others could run its tasks", () => {
  const s = store([task("t1"), task("t2")]);
  assert.equal(onlyNode(s, service()), undefined);
  s.apply({ Set: { Nodes: [{ ID: "o", Name: "m2", State: "ready", Availability: "drain" }] } });
  assert.equal(onlyNode(s, service()), undefined);
  s.apply({ Set: { Nodes: [{ ID: "o", Name: "m2", State: "ready", Availability: "active" }] } });
  const found = onlyNode(s, service());
  assert.deepEqual([found.node.Name, found.tasks], ["m1", 2]);
  assert.equal(onlyNode(s, service({ Mode: "global" })), undefined);
  s.apply({ Set: { Tasks: [task("t2", { Node: "o" })] } });
  assert.equal(onlyNode(s, service()), undefined);
});

test("problems name the node, its age and how many tasks have moved", () => {
  const s = store([task("t1", { Node: "x" }), { ...task("t1"), ID: "t1-old", Desired: "shutdown" }, task("t2", { State: "pending", Node: undefined, Err: "no suitable node" })]);
  // It had ended before the node was lost.
  const earlier = task("t1", { ID: "t1-older", State: "shutdown", Desired: "shutdown" });
  s.apply({ Set: { Tasks: [earlier], Nodes: [{ ID: "n", Name: "m1", State: "down", Since: 160 }] } });
  assert.deepEqual(problems(s, 200).map((p) => p.text), ["has not answered for 40 s; 1 task now runs on other nodes", "1 of 2 tasks has waited for 1 min: no suitable node"]);
});

test("filters combine words and fields", () => {
  const fields = () => ({ name: "shop_web", state: ["failed", "bad"], image: "nginx:1.27" });
  const fits = (text) => matches(parseFilter(text), fields);
  for (const text of ["", "web", "SHOP", "state:bad", "state:bad web", "-api", "-state:ok", "nginx:1.27", '"shop_web"', "name:"]) assert.ok(fits(text), text);
  for (const text of ["api", "state:ok", "state:bad api", "-web", "nginx:1.28", "name:api"]) assert.ok(!fits(text), text);
});

test("names sort by their numbers", () => {
  assert.deepEqual(["web.10", "web.9", "api"].sort(compare), ["api", "web.9", "web.10"]);
});

test("numbers are short", () => {
  assert.deepEqual([bytes(0), bytes(999), bytes(1.1 * 2 ** 30), bytes(300 * 2 ** 20)], ["0 B", "999 B", "1.1 GiB", "300 MiB"]);
  assert.deepEqual([percent(0), percent(0.001), percent(2.1)], ["0%", "<1%", "210%"]);
  assert.deepEqual([duration(-3), duration(59.9), duration(60), duration(86_400), duration(3 * 86_400)], ["0 s", "59 s", "1 min", "1 day", "3 days"]);
  assert.deepEqual([count(1, "task"), count(1200, "task")], ["1 task", "1,200 tasks"]);
});

test("lines may span messages, also inside a character", () => {
  const seen = [];
  const split = lines((line) => seen.push(line));
  const all = new TextEncoder().encode('{"a":"ü"}\n{}\n{"b":1}');
  for (const byte of all) split(Uint8Array.of(byte));
  assert.deepEqual(seen, [{ a: "ü" }, {}]);
});

test("ages use the time of the managers", () => {
  const ahead = (seconds) => new Date(Date.now() + seconds * 1000).toISOString();
  const difference = () => Math.round(now() - Date.now() / 1000);
  synchronize(ahead(300));
  assert.equal(difference(), 300);
  synchronize(ahead(299));
  assert.equal(difference(), 300, "delays of the network change nothing");
  synchronize(undefined);
  assert.equal(difference(), 300);
  synchronize(ahead(1));
  assert.equal(difference(), 0);
});

test("each cell of the map is found at its position", () => {
  const tasks = Array.from({ length: 900 }, (_, i) => task(`t${i + 1}`, { Node: i % 2 ? "n" : undefined }));
  const s = store(tasks);
  const all = groups(s, "");
  assert.deepEqual(all.map((g) => [g.title, g.tasks.length]), [["no node yet", 450], ["m1", 450]]);
  for (const room of [100, 100_000]) {
    const map = layout(all, 800, room, true);
    for (const box of map.boxes) {
      for (const index of [0, 1, 449]) {
        const [x, y] = cellAt(map, index);
        assert.deepEqual(hit(map, box.x + x + 1, box.y + y + 1), { box, index });
      }
    }
    assert.equal(hit(map, 1, 1).index, -1);
  }
});

test("texts have enough contrast in light and dark mode", async () => {
  const css = await readFile(new URL("../src/app.css", import.meta.url), "utf8");
  const colours = (text) => Object.fromEntries([...text.matchAll(/--([\w-]+): (#[0-9a-f]{6})/g)].map(([, name, value]) => [name, value]));
  const [first, second] = css.split("@media (prefers-color-scheme: dark)");
  const light = colours(first);
  const dark = colours(second);
  const luminance = (colour) => {
    const [r, g, b] = [1, 3, 5].map((i) => parseInt(colour.slice(i, i + 2), 16) / 255).map((c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  for (const [mode, set] of Object.entries({ light, dark })) {
    for (const name of ["text", "soft", "faint", "accent", ...["running", "starting", "waiting", "failed", "lost"].map((n) => (mode === "light" ? `${n}-text` : n))]) {
      const [dim, bright] = [luminance(set[name]), luminance(set.surface)].sort((a, b) => a - b);
      // WCAG's limit for texts.
      assert.ok((bright + 0.05) / (dim + 0.05) >= 4.5, `${name} in ${mode} mode`);
    }
  }
  // Names of tasks in logs, also on the line under the cursor.
  const details = await readFile(new URL("../src/details.css", import.meta.url), "utf8");
  details.split("@media (prefers-color-scheme: dark)").slice(0, 2).forEach((part, i) => {
    const set = [light, dark][i];
    const names = [...part.matchAll(/\.(d-c\d) { color: (#[0-9a-f]{6})/g)];
    assert.equal(names.length, 6);
    for (const [, name, value] of names) {
      for (const on of ["surface", "hover", "active"]) {
        const [dim, bright] = [luminance(value), luminance(set[on])].sort((a, b) => a - b);
        assert.ok((bright + 0.05) / (dim + 0.05) >= 4.5, `${name} on ${on}`);
      }
    }
  });
});

test("a task is lost since its node went down", () => {
  const [down, ready] = ["down", "ready"].map((State) => ({ State, Since: 500 }));
  assert.deepEqual([sinceOf(task("t1"), down), sinceOf(task("t1"), ready), sinceOf(task("t1", { State: "failed" }), down)], [500, 100, 100]);
});
