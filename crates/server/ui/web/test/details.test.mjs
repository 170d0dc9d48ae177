// Logic of the screens for services, logs, stacks and actions, as pure functions. The sources are loaded with Vite, because Node does not read TypeScript.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { createServer } from "vite";

const vite = await createServer({ root: fileURLToPath(new URL("..", import.meta.url)), server: { middlewareMode: true, ws: false, watch: null }, appType: "custom", logLevel: "error", optimizeDeps: { noDiscovery: true } });
after(() => vite.close());
const load = (path) => vite.ssrLoadModule(`/src/${path}`);

const { LogBuffer } = await load("logs/buffer.ts");
const { LogModel } = await load("logs/model.ts");
const { lineAt, topOf, visible } = await load("logs/window.ts");
const { expression, lineTest, marked } = await load("logs/filter.ts");
const { expanded, levelOf, plain } = await load("logs/line.ts");
const { pieces } = await load("logs/ansi.ts");
const { Seen } = await load("logs/feed.ts");
const { differences } = await load("service/differences.ts");
const { period } = await load("service/facts.ts");
const { divide } = await load("service/slots.ts");
const { details, summary } = await load("actions/forecast.ts");
const { find, score } = await load("actions/words.ts");
const { compareStates, describe, stateAt } = await load("stacks/history.ts");
const { lines } = await load("charts/plot.ts");
const { byAddress, obstacle } = await load("hosts/model.ts");
const { concerns, happening } = await load("core/events.ts");
const { docker } = await load("actions/command.ts");
const { withImage, tagged, scaled, restarted, shortImage } = await load("actions/spec.ts");

const line = (n, more = {}) => ({ Time: `2026-01-01T00:00:${String(n).padStart(9, "0")}`, Service: "s", Task: "t", Line: `line ${n}`, ...more });
const texts = (buffer) => Array.from({ length: buffer.length }, (_, i) => buffer.at(i).Line);

test("the buffer keeps the latest lines in order of time", () => {
  const buffer = new LogBuffer(4);
  buffer.add([line(1), line(3)]);
  buffer.add([line(4), line(2)]);
  assert.deepEqual(texts(buffer), ["line 1", "line 2", "line 3", "line 4"]);
  buffer.add([line(5), line(6)]);
  assert.deepEqual(texts(buffer), ["line 3", "line 4", "line 5", "line 6"]);
});

test("a filtered buffer contains matching lines only, also after older ones have left it", () => {
  const buffer = new LogBuffer(10);
  buffer.setTest((l) => l.Line.endsWith("0"));
  for (let n = 0; n < 100; n += 1) buffer.add([line(n)]);
  assert.deepEqual(texts(buffer), ["line 90"]);
  buffer.add([line(101), line(100)]);
  assert.deepEqual(texts(buffer), ["line 100"]);
  buffer.setTest(undefined);
  assert.equal(buffer.length, 10);
});

test("an opened line moves the lines below it", () => {
  const buffer = new LogBuffer(50);
  for (let n = 0; n < 80; n += 1) buffer.add([line(n)]);
  assert.equal(buffer.indexOf(30), 0);
  assert.equal(buffer.indexOf(29), -1);
  assert.equal(buffer.indexOf(80), -1);
  assert.deepEqual(visible(1000, 200, undefined, -1, 0), { from: 982, to: 1000, offset: 982 * 20, total: 20_000 });
  assert.deepEqual(visible(1000, 200, 0, 2, 50), { from: 0, to: 18, offset: 0, total: 21_000 });
  // Within the opened text, its line is still drawn. Below it, all lines are lower.
  assert.deepEqual(visible(1000, 200, 600, 2, 50), { from: 2, to: 20, offset: 40, total: 21_000 });
  assert.deepEqual(visible(1000, 200, 2000, 2, 50), { from: 46, to: 64, offset: 96 * 20, total: 21_000 });
  assert.deepEqual([1, 2, 3].map((i) => topOf(i, 2, 50)), [20, 40, 53 * 20]);
  assert.deepEqual([59, 60, 53 * 20 - 1, 53 * 20].map((y) => lineAt(y, 2, 50)), [2, 2, 2, 3]);
});

test("a paused log shows the same lines, and all others when it continues", () => {
  const model = new LogModel(100);
  for (let n = 0; n < 10; n += 1) model.push(line(n));
  model.flush();
  model.pause(true);
  for (let n = 10; n < 30; n += 1) model.push(line(n));
  model.flush();
  assert.equal(model.shown.length, 10);
  assert.equal(model.missed, 20);
  model.pause(false);
  assert.equal(model.shown.length, 30);
  assert.equal(model.missed, 0);
});

test("lines from before a reconnection are shown once", () => {
  const seen = new Seen();
  const at = (second, Task) => ({ Time: `2026-01-01T00:00:${second}.5`, Task });
  assert.equal(seen.again(), "");
  assert.equal(seen.take(at(20, "old")), true);
  assert.equal(seen.take(at(41, "t")), true);
  assert.equal(seen.take(at(45, "u")), true);
  assert.equal(seen.again(), "2026-01-01T00:00:35.500Z", "lines that were on their way are requested again");
  assert.equal(seen.take(at(45, "u")), false);
  assert.equal(seen.take(at(42, "t")), true);
  assert.equal(seen.take(at(46, "u")), true);
});

test("levels are read from words, fields and numbers", () => {
  const cases = {
    'level=warn msg="slow"': "warn", '{"msg":"x","level":"error"}': "error", '{"level":30,"msg":"x"}': "info", "[ERROR] no": "error",
    "2026-01-01 12:00:00 WARNING disk": "warn", "\x1b[31merror\x1b[0m: no": "error", "GET /errors 200": undefined, "there was no error at all in this": undefined,
    "12:00:00.000 main DEBUG start": "debug",
  };
  for (const [text, level] of Object.entries(cases)) assert.equal(levelOf(text), level, text);
});

test("a regular expression with capital letters is exact", () => {
  assert.equal(expression("get").test("GET /"), true);
  assert.equal(expression("Get").test("GET /"), false);
  assert.equal(expression("\\S+ 200").test("get 200"), true);
  assert.equal(expression("(") instanceof Error, true);
  assert.equal(expression(""), undefined);
  const only = lineTest(expression("line"), "warn");
  assert.equal(only({ Line: "ERROR line" }), true);
  assert.equal(only({ Line: "INFO line" }), false);
  assert.deepEqual(marked("GET /a /b", /\/\w/u), ["GET ", "/a", " ", "/b", ""]);
  assert.deepEqual(marked("ab", /x*/u), ["ab"]);
});

test("colours of terminals become classes, and other sequences disappear", () => {
  assert.deepEqual(pieces("\x1b[1;31mbad\x1b[0m ok\x1b[K"), [{ text: "bad", style: "a31 a-bold" }, { text: " ok", style: "" }]);
  assert.deepEqual(pieces("\x1b[38;5;196mx"), [{ text: "x", style: "a91" }]);
  assert.deepEqual(pieces("\x1b[38;2;0;200;0;1mx"), [{ text: "x", style: "a92 a-bold" }]);
  assert.equal(plain("\x1b]8;;http://x\x07link\x1b]8;;\x07"), "link");
});

test("opened lines show JSON with a field a line, and break others", () => {
  assert.deepEqual(expanded('12:00 {"a":{"b":1}}', 80), ["{", '  "a": {', '    "b": 1', "  }", "}"]);
  assert.deepEqual(expanded("abcdef", 4), ["abcd", "ef"]);
});

const SPEC = {
  Name: "web", TaskTemplate: { ContainerSpec: { Image: "nginx:1.27@sha256:ab", Env: ["A=1", "B=x=y"], Isolation: "default" }, ForceUpdate: 2, Runtime: "container" },
  Mode: { Replicated: { Replicas: 3 } }, EndpointSpec: { Mode: "vip", Ports: [{ TargetPort: 80, PublishedPort: 8080 }] },
};

test("default values are no differences between specs", () => {
  const explicit = structuredClone(SPEC);
  explicit.TaskTemplate.RestartPolicy = { Condition: "any", Delay: 5e9, MaxAttempts: 0 };
  explicit.TaskTemplate.ForceUpdate = 9;
  explicit.UpdateConfig = { Parallelism: 1, FailureAction: "pause", Monitor: 5e9, MaxFailureRatio: 0, Order: "stop-first" };
  explicit.EndpointSpec.Ports[0].Protocol = "tcp";
  assert.deepEqual(differences(SPEC, explicit), []);
});

test("differences between specs are named by the keys of a Compose file", () => {
  const next = structuredClone(SPEC);
  next.TaskTemplate.ContainerSpec.Image = "nginx:1.28@sha256:cd";
  next.TaskTemplate.ContainerSpec.Env = ["B=x=z", "C="];
  next.TaskTemplate.ContainerSpec.Privileges = { NoNewPrivileges: true };
  next.Mode = { Global: {} };
  assert.deepEqual(differences(SPEC, next).map((c) => `${c.name}: ${c.old} > ${c.new}`), [
    "image: nginx:1.27 > nginx:1.28", "environment: B: x=y > x=z", 'environment: C:  > ""', "deploy.mode:  > global: one task on every node",
    "security_opt: NoNewPrivileges:  > true", "environment: A: 1 > ", "deploy.replicas: 3 > ",
  ]);
});

test("differences name files, builds and secrets, and show no hashes or internal labels", () => {
  const spec = (digit, more = {}) => ({
    Name: "app_web",
    Labels: {
      "com.docker.stack.namespace": "app", "com.docker.stack.image": "app-web", "com.skep.up.files": digit.repeat(64),
      "com.skep.up.sources": JSON.stringify([["./same.conf", "0".repeat(12)], ["./nginx/default.conf", digit.repeat(12)]]), ...more,
    },
    TaskTemplate: { ContainerSpec: {
      Image: `app-web@sha256:${digit.repeat(64)}`,
      Mounts: ["0", "1"].map((Subpath) => ({ Type: "image", Source: `sha256:${digit.repeat(64)}`, Target: `/etc/${Subpath}`, ImageOptions: { Subpath } })),
      Secrets: [{ SecretName: `app_key_${digit.repeat(8)}`, File: { Name: "key" } }],
    } },
  });
  const lines = (old, next) => differences(old, next).map((c) => `${c.name} | ${c.note ?? c.new}`);
  const protect = { "com.skep.protect": "skep.volume.copies,skep.backup.to", "skep.volume.copies": "2", "skep.backup.to": "s3://b" };
  assert.deepEqual(lines(spec("1"), spec("2", protect)), [
    "image | app-web: another image with the same name", "skep protect | standby, backups in s3://b", "./nginx/default.conf | has changed", "secrets: key | its content has changed",
  ]);
  assert.doesNotMatch(lines(undefined, spec("1", protect)).join(), /\d{8}|com\./);
  const unnamed = spec("1", { "com.skep.up.sources": undefined });
  assert.deepEqual(lines(unnamed, spec("1")), []);
  assert.ok(lines(unnamed, spec("2")).includes("./nginx/default.conf | this file or another one of the service has changed"));
});

test("periods are exact", () => {
  assert.equal(period(90e9), "1 min 30 s");
  assert.equal(period(1.5e9), "1 s 500 ms");
  assert.equal(period(0), "0 s");
});

test("the latest task of an empty slot is present, others that have ended are old", () => {
  const tasks = [
    { ID: "a", Slot: 1, State: "failed", Desired: "shutdown", Since: 1 }, { ID: "b", Slot: 1, State: "running", Desired: "running", Since: 2 },
    { ID: "c", Slot: 2, State: "failed", Desired: "shutdown", Since: 1 }, { ID: "d", Slot: 2, State: "failed", Desired: "shutdown", Since: 3 },
    { ID: "e", Slot: 3, State: "shutdown", Desired: "shutdown", Since: 1 }, { ID: "f", Slot: 9, State: "failed", Desired: "shutdown", Since: 1 },
  ];
  const { present, old } = divide(tasks, 3);
  assert.deepEqual(present.map((t) => t.ID), ["b", "d"]);
  assert.deepEqual(old.map((t) => t.ID), ["a", "c", "e", "f"]);
});

test("a forecast is one sentence, and lists waiting tasks first", () => {
  const forecast = { Moves: [{ Service: "s", Slot: 1, From: "n1", To: "n2" }], Waits: [{ Service: "s", Slot: 2, Reason: "no node has disk=ssd" }] };
  assert.equal(summary(forecast), "1 task moves to 1 node; 1 task finds no suitable node and will wait.");
  assert.equal(summary({ Moves: [{ Service: "s", Slot: 1, From: "n1", To: "n1" }, { Service: "s", Slot: 2, From: "n2", To: "n2" }] }), "2 tasks are replaced on their nodes.");
  const left = { Moves: [{ Service: "s", Slot: 1, From: "n1", To: "n2", Volumes: ["pg"] }] };
  assert.equal(summary(left), "1 task moves to 1 node; 1 task starts there without the files of its volumes.");
  assert.equal(details(left, { service: () => "db", node: (id) => id })[0].detail, "n1 → n2, without the files of pg");
  assert.equal(summary({}), "No task moves, starts or stops at once.");
  assert.equal(summary({ Waits: [{ Service: "s", NeedsFiles: true }] }), "1 task will wait for the files of its volumes.");
  const names = { service: () => "web", node: (id) => id.toUpperCase() };
  assert.deepEqual(details(forecast, names), [{ kind: "waits", task: "web.2", detail: "no node has disk=ssd" }, { kind: "moves", task: "web.1", detail: "N1 → N2" }]);
});

test("commands are quoted for a shell", () => {
  assert.equal(docker("service", "scale", "web=3"), "docker service scale web=3");
  assert.equal(docker("service", "rm", "it's"), `docker service rm 'it'\\''s'`);
});

test("changes of a spec leave the original and all other fields as they are", () => {
  const before = structuredClone(SPEC);
  const placed = { ...SPEC, TaskTemplate: { ...SPEC.TaskTemplate, Placement: { Platforms: [{ OS: "linux" }], Constraints: ["a==b"] } } };
  assert.deepEqual(withImage(placed, "x").TaskTemplate.Placement, { Constraints: ["a==b"] });
  assert.equal(scaled(SPEC, 9).Mode.Replicated.Replicas, 9);
  assert.equal(restarted(SPEC).TaskTemplate.ForceUpdate, 3);
  assert.deepEqual(SPEC, before);
  assert.equal(tagged("localhost:5000/a"), "localhost:5000/a:latest");
  assert.equal(shortImage("a:1@sha256:0f"), "a:1");
});

const TARGETS = [
  { kind: "service", id: "1", name: "shop_web", replicas: 7 }, { kind: "service", id: "2", name: "blog_web", replicas: 1 }, { kind: "service", id: "3", name: "agent" },
  { kind: "node", id: "4", name: "worker-9" }, { kind: "screen", id: "events", name: "Events" },
];

test("the palette understands commands typed as words", () => {
  const first = (text, may = true) => { const [o] = find(text, TARGETS, may); return o && [o.verb, o.target.name, o.value].filter(Boolean).join(" "); };
  assert.equal(first("scale shop_web 9"), "scale shop_web 9");
  assert.equal(first("docker service scale shop_web=9"), "scale shop_web 9");
  assert.equal(first("scale agent 9"), undefined, "a global service cannot be scaled");
  assert.equal(first("drain w9"), "drain worker-9");
  assert.equal(first("roll back shop"), "rollback shop_web");
  assert.equal(first("blog logs"), "logs blog_web");
  assert.equal(first("update shop_web nginx:1.28"), "update shop_web nginx:1.28");
  assert.equal(first("event"), "open Events");
  assert.equal(find("scale web 9", TARGETS, true)[1].label, "Scale shop_web 7 → 9");
});

test("the palette offers viewers nothing that changes the swarm", () => {
  const verbs = new Set(["scale web 9", "web", "drain worker", "shell web", "logs web"].flatMap((t) => find(t, TARGETS, false)).map((o) => o.verb));
  assert.deepEqual([...verbs].sort(), ["logs", "open", "why"]);
});

test("names are found by their own part first", () => {
  assert.equal(score("shop_web", "web") > score("webshop_db", "web"), true);
  assert.equal(score("shop_web", "xyz"), 0);
});

const deploy = (ID, ...Services) => ({ ID, Time: "", Services: Services.map(([Name, Change, Image]) => ({ ID: Name, Name, Change, Spec: { Name, TaskTemplate: { ContainerSpec: { Image } } } })) });
const HISTORY = [
  deploy("4", ["s_web", "updated", "web:3"]), deploy("3", ["s_old", "removed", "old:1"], ["s_pay", "created", "pay:1"]), deploy("2", ["s_web", "updated", "web:2"]),
  deploy("1", ["s_web", "created", "web:1"], ["s_old", "created", "old:1"]),
];
const NOW = new Map([["s_web", HISTORY[0].Services[0].Spec], ["s_pay", HISTORY[1].Services[1].Spec], ["s_db", { Name: "s_db" }]]);

test("the state of a stack after any deploy follows from its history", () => {
  const images = (id) => Object.fromEntries([...stateAt(HISTORY, id, NOW)].map(([name, spec]) => [name, spec?.TaskTemplate?.ContainerSpec.Image]));
  assert.deepEqual(images("4"), { s_web: "web:3", s_pay: "pay:1", s_db: undefined });
  assert.deepEqual(images("2"), { s_web: "web:2", s_old: "old:1", s_db: undefined });
  const differences = compareStates(stateAt(HISTORY, "2", NOW), stateAt(HISTORY, "4", NOW));
  assert.deepEqual(differences.map((d) => `${d.name} ${d.kind}`), ["s_old removed", "s_pay created", "s_web updated"]);
  assert.deepEqual(compareStates(stateAt(HISTORY, "4", NOW), NOW), []);
});

test("settings from before the known history are not invented", () => {
  const short = HISTORY.slice(0, 2);
  const differences = compareStates(stateAt(short, "3", NOW), NOW);
  assert.deepEqual(differences.map((d) => `${d.name} ${d.kind}`), ["s_web unknown"]);
});

test("a deploy is described in a few words", () => {
  assert.deepEqual(describe("s", HISTORY, HISTORY[0]), ["web 2 → 3"]);
  assert.deepEqual(describe("s", HISTORY, HISTORY[1]), ["− old", "+ pay"]);
  const spec = (Replicas, ...Env) => ({ Mode: { Replicated: { Replicas } }, TaskTemplate: { ContainerSpec: { Image: "a:1", Env } } });
  const changed = (before, after) => {
    const [last, first] = [after, before].map((Spec, i) => ({ ID: `${i}`, Time: "", Services: [{ ID: "1", Name: "s_web", Change: "updated", Spec }] }));
    return describe("s", [last, first], last)[0];
  };
  assert.equal(changed(spec(3), spec(4)), "web 3 → 4 replicas");
  assert.equal(changed(spec(3), spec(4, "A=1")), "web: 2 settings");
  assert.equal(changed(spec(3), spec(3)), "web restarted");
});

test("a chart shows a task and its replacements as one line, and adds up small ones", () => {
  const series = (Name, ...Cpu) => ({ ID: Name, Name, Cpu, Memory: [] });
  const history = (...Series) => ({ Step: 60, Start: 0, Series });
  assert.deepEqual(lines(history(series("web.2", 1, null, null), series("web.1", 2), series("web.2", null, null, 3)), "cpu"), [
    { name: "web.1", values: [2] }, { name: "web.2", values: [1, null, 3] },
  ]);
  const many = lines(history(...Array.from({ length: 12 }, (_, i) => series(`web.${i}`, i, null))), "cpu");
  assert.deepEqual(many.map((l) => l.name), ["web.11", "web.10", "web.9", "web.8", "web.7", "web.6", "web.5", "5 others"]);
  assert.deepEqual(many.at(-1).values, [10, null]);
});

test("specs that a failed deploy has taken back are not a part of later states", () => {
  const entry = (Name, Change, Spec, Reverted) => ({ Name, Change, Spec, Reverted });
  const history = [
    { ID: "3", Services: [entry("db", "updated", "db 3")] },
    { ID: "2", State: "failed", Services: [entry("web", "updated", "web 2", true), entry("new", "created", "new 2", true)] },
    { ID: "1", Services: [entry("web", "created", "web 1"), entry("db", "created", "db 1")] },
  ];
  const state = (id, tried) => Object.fromEntries(stateAt(history, id, new Map(), tried));
  assert.deepEqual(state("2", true), { web: "web 2", db: "db 1", new: "new 2" });
  assert.deepEqual(state("2", false), { web: "web 1", db: "db 1" });
  assert.deepEqual(state("3", true), { web: "web 1", db: "db 3" });
});

test("events of the timeline become sentences, and deploys are marked", () => {
  const event = (Type, Action, Attributes) => ({ Type, Action, Actor: { ID: "a", Attributes }, timeNano: 5e9 });
  const words = (...of) => { const h = happening(event(...of)); return [h.kind, h.text, h.mark].join("|"); };
  assert.equal(words("service", "create", { name: "web" }), "running|created|created");
  assert.equal(words("service", "update", { client: "ann@m1", "image.new": "example.org/shop/web:2@sha256:0", "updatestate.new": "updating" }), "running|web:2|web:2");
  assert.equal(words("service", "update", { "replicas.old": "5", "replicas.new": "7", cause: "cpu 96 %" }), "running|5 → 7 tasks: cpu 96 %|7 tasks");
  assert.equal(words("service", "update", { "updatestate.old": "updating", "updatestate.new": "paused" }), "failed|update paused|");
  assert.equal(words("service", "update", { client: "ann@m1" }), "running|settings changed|updated");
  assert.equal(words("task", "fail", { name: "web.2", node: "w1", error: "task: non-zero exit (3)" }), "failed|web.2 failed on w1: exit 3|");
  assert.equal(words("task", "fail", { name: `job.${"n".repeat(25)}`, node: "w1", error: "full" }), "failed|job failed on w1: full|");
  assert.equal(words("node", "update", { "state.new": "down" }), "lost|is down|down");
  assert.equal(words("node", "update", { "disk.new": "full" }), "failed|its disk is full|disk full");
  assert.equal(words("node", "update", { "disk.new": "failing" }), "failed|its disk is failing|disk failing");
  assert.equal(happening(event("service", "create", {})).time, 5);
  const failure = event("task", "fail", { service: "web2", node: "w1" });
  assert.deepEqual([concerns(failure, "service", "a", "web"), concerns(failure, "node", "b", "w1"), concerns(event("service", "create", {}), "service", "a", "web")], [false, true, true]);
});

test("a request belongs to the longest path of its host name, and otherwise to a wildcard", () => {
  const addresses = new Set(["a.test", "a.test/api", "*.test"]);
  const of = ([Host, Path]) => [...byAddress([{ Host, Path }], addresses).keys()].join();
  assert.deepEqual([["a.test", "/api/x"], ["a.test", "/apis"], ["a.test", "/"], ["b.test", "/api"]].map(of), ["a.test/api", "a.test", "a.test", "*.test"]);
});

test("a host name that allows plain HTTP is reachable without a certificate", () => {
  const of = (plain) => obstacle({ Tasks: 1 }, { CA: "", Nodes: [{}] }, { plain }, 0);
  assert.deepEqual([of(false), of(true)], ["no valid certificate", ""]);
});
