// Routes for the details of services and stacks: why, logs, shell, load, history, forecast and changes of services.
import { latest } from "./deploys.mjs";
import { fields, LABELS, mounts } from "./features.mjs";
import { id, now } from "./tables.mjs";

/** Spec of a service as the Engine API returns it, made from its row. */
function spec(world, s, image = s.Image, more = []) {
  const mode = s.Mode === "global" ? { Global: {} } : s.Mode === "replicated-job" ? { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } } : { Replicated: { Replicas: s.Replicas } };
  const named = (table, ids) => (ids ?? []).map((i) => world.tables[table].get(i)?.Name);
  return {
    Name: s.Name, Labels: { ...(s.Stack ? { "com.docker.stack.namespace": s.Stack } : {}), ...LABELS[s.Name] },
    TaskTemplate: {
      ContainerSpec: {
        Image: `${image}@sha256:${"0".repeat(64)}`, Env: ["LOG_LEVEL=info", "PAYMENT_URL=http://shop_pay:8080", ...more], Isolation: "default",
        Secrets: named("Secrets", s.Secrets).map((n) => ({ SecretName: n, File: { Name: n.replace(/^[^_]+_/, "") } })),
        Configs: named("Configs", s.Configs).map((n) => ({ ConfigName: n, File: { Name: `/etc/${n}` } })),
        Healthcheck: { Test: ["CMD-SHELL", "curl -f http://localhost:8080/health"], Interval: 10e9, Timeout: 2e9, Retries: 3 },
        StopGracePeriod: 30e9, ...mounts(s.Name),
      },
      Resources: { Limits: { MemoryBytes: 512 * 2 ** 20 }, Reservations: { NanoCPUs: (s.Cpu ?? 0) * 1e9, MemoryBytes: s.Memory ?? 0 } },
      RestartPolicy: { Condition: "any", Delay: 5e9, MaxAttempts: 0 }, Placement: s.Name === "shop_pay" ? { Constraints: ["node.labels.disk==ssd"] } : {},
      Networks: (s.Networks ?? []).map((Target) => ({ Target, Aliases: [s.Name.replace(/^[^_]+_/, "")] })), ForceUpdate: 0, Runtime: "container",
    },
    Mode: mode, UpdateConfig: { Parallelism: 2, Delay: 0, FailureAction: "rollback", Monitor: 5e9, MaxFailureRatio: 0, Order: "start-first" },
    EndpointSpec: { Mode: "vip", Ports: (s.Ports ?? []).map((p) => ({ Protocol: "tcp", PublishedPort: Number(p.split(":")[0]), TargetPort: parseInt(p.split(":")[1], 10), PublishMode: "ingress" })) },
  };
}

const older = (image) => image.replace(/(\d+)$/, (n) => String(Math.max(0, n - 1)));
/** Specs that were changed through the page. */
const changed = new WeakMap();

function find(world, key) {
  const service = world.find("Services", key);
  if (!service) throw { status: 404, message: `service ${key} not found` };
  return service;
}

function inspect({ world, match }) {
  const s = find(world, match[1]);
  const own = changed.get(world)?.get(s.ID);
  const Spec = own?.now ?? spec(world, s);
  return {
    ID: s.ID, Version: { Index: s.Version }, CreatedAt: new Date(s.Created * 1000).toISOString(), UpdatedAt: new Date(s.Updated * 1000).toISOString(),
    Spec, ...fields(Spec), ...(s.CanRollBack ? { PreviousSpec: own?.before ?? spec(world, s, older(s.Image), ["FEATURE_CART=1"]) } : {}),
  };
}

function update({ world, match, url, body }) {
  const s = find(world, match[1]);
  if (Number(url.searchParams.get("version")) !== s.Version) throw { status: 500, message: "rpc error: code = Unknown desc = update out of sequence" };
  const before = inspect({ world, match });
  const back = url.searchParams.get("rollback") === "previous";
  const next = back ? before.PreviousSpec : body;
  if (!changed.has(world)) changed.set(world, new Map());
  changed.get(world).set(s.ID, { now: next, before: before.Spec });
  const Image = next.TaskTemplate.ContainerSpec.Image.replace(/@.*/, "");
  const Replicas = next.Mode.Replicated?.Replicas ?? s.Replicas;
  world.set("Services", { ...s, Image, Replicas, Updated: now(), Version: world.index, CanRollBack: true });
  scale(world, s, Replicas);
  return { Warnings: null };
}

/** Adds or removes tasks, which start after a moment. */
function scale(world, s, count) {
  const nodes = [...world.tables.Nodes.values()].filter((n) => n.State === "ready");
  const tasks = world.tasksOf(s.ID).filter((t) => t.Desired === "running" && t.Slot);
  for (const t of tasks.filter((t) => t.Slot > count)) world.set("Tasks", { ...t, Desired: "shutdown", State: "shutdown", Since: now() });
  for (let slot = 1; slot <= count; slot += 1) {
    if (tasks.some((t) => t.Slot === slot)) continue;
    const t = world.task(s, slot, nodes[slot % nodes.length], { ID: id(), State: "starting", Since: now() });
    setTimeout(() => world.tables.Tasks.has(t.ID) && world.set("Tasks", { ...t, State: "running", Since: now() }), 600 + slot * 50);
  }
}

function forecast({ world, body }) {
  const nodes = [...world.tables.Nodes.values()].filter((n) => n.State === "ready" && n.Availability === "active" && n.ID !== body.Node);
  const to = (i) => nodes[i % nodes.length].ID;
  if (body.Node) {
    const tasks = [...world.tables.Tasks.values()].filter((t) => t.Node === body.Node && t.Desired === "running" && t.State === "running" && t.Slot);
    if (body.Availability === "active" || body.Availability === "pause") return {};
    return {
      Moves: tasks.slice(0, -1).map((t, i) => ({ Service: t.Service, Slot: t.Slot, From: t.Node, To: to(i) })),
      Waits: tasks.slice(-1).map((t) => ({ Service: t.Service, Slot: t.Slot, Reason: "8 nodes lack the label disk=ssd" })),
      Idle: [{ Service: "old_import", Volumes: ["import_files"], MoveTo: world.find("Nodes", "worker-1")?.ID }],
      Standbys: world.hasNoStandby ? [] : [{ To: world.find("Nodes", "m2")?.ID, Volumes: ["shop_pgdata"], FailsOver: true }],
    };
  }
  const s = find(world, body.Service);
  const tasks = world.tasksOf(s.ID).filter((t) => t.State === "running" && t.Desired === "running");
  const stop = (t) => ({ Service: s.ID, Slot: t.Slot, From: t.Node });
  if (body.Remove) return { Stops: tasks.map(stop) };
  const count = body.Replicas ?? body.Spec?.Mode?.Replicated?.Replicas ?? 0;
  // Most replacements start on the same node.
  if (body.Replicas === undefined) return { Moves: tasks.map((t, i) => ({ ...stop(t), To: i === 1 ? to(i) : t.Node })) };
  const missing = Array.from({ length: Math.max(0, count - tasks.length) }, (_, i) => tasks.length + i + 1);
  return {
    Starts: missing.filter((n) => n <= 12).map((Slot) => ({ Service: s.ID, Slot, To: to(Slot) })),
    Waits: missing.filter((n) => n > 12).map((Slot) => ({ Service: s.ID, Slot, Reason: "no node has 2 GiB of free memory" })),
    Stops: tasks.filter((t) => t.Slot > count).map(stop),
  };
}

function why({ world, match }) {
  const s = find(world, world.tables.Tasks.get(match[1])?.Service ?? match[1]);
  const tasks = world.tasksOf(s.ID);
  const running = tasks.filter((t) => t.State === "running" && t.Desired === "running").length;
  const waiting = tasks.filter((t) => t.State === "pending");
  const failed = tasks.filter((t) => t.State === "failed" || t.State === "rejected");
  return {
    Lines: [`${s.Name}: ${running} of ${s.Replicas} tasks running.`, ...waiting.map((t) => `  ${s.Name}.${t.Slot}: waiting for a node: ${t.Err}`), ...(waiting.length ? ["Nodes that are not ready: worker-3."] : [])],
    Errors: failed.map((t) => ({ Time: new Date(t.Since * 1000).toISOString(), Task: `${s.Name}.${t.Slot}`, Node: world.tables.Nodes.get(t.Node)?.Name, Error: t.Err })),
  };
}

function load({ world, url }) {
  const service = url.searchParams.get("service");
  const node = url.searchParams.get("node");
  if (world.find("Nodes", node)?.State === "down") throw { status: 503, message: `node ${node} is not ready` };
  const Step = 60;
  const wave = (i, n, scale) => Number((scale * (1 + 0.5 * Math.sin(i / 90 + n) + 0.25 * Math.sin(i / 7 + n * 3))).toFixed(3));
  const series = (ID, Name, n) => ({
    ID, Name, Cpu: Array.from({ length: 1440 }, (_, i) => (i > 700 && i < 730 ? null : wave(i, n, 0.2))), Memory: Array.from({ length: 1440 }, (_, i) => Math.round(wave(i / 8, n, 1.5e8))),
  });
  const tasks = service ? world.tasksOf(find(world, service).ID).filter((t) => t.State === "running") : [];
  const Series = node ? [series(node, world.find("Nodes", node)?.Name, 1)] : tasks.map((t, n) => series(t.ID, `${world.tables.Services.get(t.Service).Name}.${t.Slot}`, n));
  return { Step, Start: Math.floor(now()) - 1440 * Step, Series };
}

/** The timeline of the swarm, a service or a node, as JSON lines. */
function timeline({ world, url, response }) {
  const { service, node } = JSON.parse(url.searchParams.get("filters") ?? "{}");
  const [key, name] = service ?? node ?? [];
  const event = (Type, Action, ID, age, Attributes) => ({ Type, Action, Actor: { ID, Attributes }, scope: "swarm", timeNano: Math.round((now() - age) * 1e9) });
  const image = world.find("Services", key)?.Image ?? "";
  const events = !key ? world.events.filter((e) => e.timeNano / 1e9 >= url.searchParams.get("since")) : node ? [
    event("node", "update", key, 7200, { name, "state.new": "down", "state.old": "ready" }),
    event("node", "update", key, 7000, { name, "state.new": "ready", "state.old": "down" }),
  ] : [
    event("service", "update", key, 5400, { client: "docker@m1", name, "image.new": image, "image.old": older(image) }),
    event("task", "fail", id(), 5000, { name: `${name}.2`, service: name, node: "worker-1", error: "task: non-zero exit (1)" }),
    event("service", "update", key, 1800, { cause: "cpu 96 % of 70 %", name, "replicas.new": "7", "replicas.old": "5" }),
  ];
  response.writeHead(200, { "Content-Type": "application/json" });
  response.end(events.map((e) => `${JSON.stringify(e)}\n`).join(""));
}

function history({ world, match }) {
  const of = [...world.tables.Services.values()].filter((s) => s.Stack === match[1]);
  if (of.length === 0) throw { status: 404, message: `stack ${match[1]} not found` };
  const at = (hours) => new Date((now() - hours * 3600) * 1000).toISOString();
  const entry = (s, Change, image) => ({ ID: s.ID, Name: s.Name, Change, Spec: spec(world, s, image) });
  const [first, second = first] = of;
  return [
    { Time: at(0.1), ID: "4", State: latest(world, match[1]) ? "failed" : "", Services: [entry(first, "updated", first.Image)] },
    { Time: at(98), ID: "3", Services: [entry(second, "updated", second.Image), { ID: "gone", Name: `${match[1]}_legacy`, Change: "removed", Spec: spec(world, second, "shop/legacy:1.0") }] },
    { Time: at(220), ID: "2", Services: [...new Set([first, second])].map((s) => entry(s, "updated", older(s.Image))) },
    { Time: at(900), ID: "1", Services: [...of.map((s) => entry(s, "created", older(older(s.Image)))), { ID: "gone", Name: `${match[1]}_legacy`, Change: "created", Spec: spec(world, second, "shop/legacy:1.0") }] },
  ];
}

const access = [{ ID: "a1", Role: "admin", ExpiresAt: "2099-01-01T00:00:00Z", OpenedAt: new Date(Date.now() - 4e6).toISOString(), Address: "10.0.0.50" }];

function createLink({ body }) {
  const link = { ID: `l${access.length}`, Role: body.Role, ExpiresAt: "2099-01-01T00:00:00Z", OpenedAt: null, Address: "" };
  access.push(link);
  return { ...link, Url: "https://10.0.0.1:8443/ui/#k=example", Fingerprint: "AB:CD:EF:01:23" };
}

/** As in engine.mjs. These routes are tried first. */
export const routes = [
  ["GET", /^\/skep\/v1\/ui\/sessions$/, () => access],
  ["POST", /^\/skep\/v1\/ui\/links$/, createLink],
  ["DELETE", /^\/skep\/v1\/ui\/sessions\/(.+)$/, ({ match }) => void access.splice(access.findIndex((a) => a.ID === match[1]), 1)],
  ["POST", /^\/skep\/v1\/forecast$/, forecast],
  ["GET", /^\/skep\/v1\/why\/([^/]+)$/, why],
  ["GET", /^\/skep\/v1\/load$/, load],
  ["GET", /^\/skep\/v1\/timeline$/, timeline],
  ["GET", /^\/skep\/v1\/stacks\/([^/]+)\/history$/, history],
  ["GET", /^\/distribution\/(.+)\/json$/, () => ({ Descriptor: { digest: `sha256:${"1".repeat(64)}` }, Platforms: [] })],
  ["GET", /^\/services$/, ({ world, url }) => {
    const label = JSON.parse(url.searchParams.get("filters") ?? "{}").label?.[0] ?? "";
    return [...world.tables.Services.values()].filter((s) => !label || s.Stack === label.split("=")[1]).map((s) => inspect({ world, match: ["", s.ID] }));
  }],
  ["GET", /^\/tasks\/([^/]+)$/, ({ world, match }) => {
    const t = world.tables.Tasks.get(match[1]);
    if (!t) throw { status: 404, message: `task ${match[1]} not found` };
    return { ID: t.ID, Slot: t.Slot, ServiceID: t.Service, Status: { State: t.State } };
  }],
  ["GET", /^\/services\/([^/]+)$/, inspect],
  ["POST", /^\/services\/([^/]+)\/update$/, update],
  ["DELETE", /^\/services\/([^/]+)$/, ({ world, match }) => {
    const s = find(world, match[1]);
    for (const t of world.tasksOf(s.ID)) world.remove("Tasks", t.ID);
    world.remove("Services", s.ID);
  }],
];

const LINES = [
  (n) => `GET /cart 200 ${n % 90} ms`,
  (n) => `\x1b[32mINFO\x1b[0m  order ${10_000 + n} accepted`,
  (n) => JSON.stringify({ level: "info", msg: "payment done", order: n, customer: { id: n * 7, country: "DE" }, took: `${n % 40}ms` }),
  () => `\x1b[33mWARN\x1b[0m  slow query: select * from carts where updated < now() - interval '1 day' took 812 ms`,
  (n) => `GET /products/${n % 400} 200 ${n % 17} ms`,
  (n) => `level=error msg="cannot reach shop_pay" attempt=${n % 4} err="connection refused"`,
  (n) => `GET / 200 ${n % 9} ms`,
];

/** Sends `rate` lines per second; `world.logRate` overrides 12. */
function logs({ world, url, ws }) {
  const of = (url.searchParams.get("of") ?? "").split(",");
  const ended = world.tables.Tasks.get(of[0]);
  if (!url.searchParams.get("follow")) {
    const text = ["starting", `fatal: ${ended?.Err?.split(": ").pop()}`];
    ws.send(text.map((Line, i) => `${JSON.stringify({ Time: `2026-01-01T00:00:0${i}Z`, Service: ended?.Service, Task: ended?.ID, Stream: "stderr", Line })}\n`).join(""));
    return void ws.close();
  }
  let n = 0;
  const line = (time) => {
    const tasks = of.flatMap((s) => (world.tables.Tasks.has(s) ? [world.tables.Tasks.get(s)] : world.tasksOf(s))).filter((t) => t.State === "running");
    const t = tasks[n % (tasks.length || 1)];
    n += 1;
    return t ? `${JSON.stringify({ Time: new Date(time * 1000).toISOString().replace("Z", "000000Z"), Service: t.Service, Task: t.ID, Node: t.Node, Stream: "stdout", Line: LINES[parseInt(((n * 2654435761) >>> 7).toString(8).slice(-2), 8) % LINES.length](n) })}\n` : "";
  };
  const begin = now();
  if (!url.searchParams.get("since")) ws.send(Array.from({ length: 200 }, (_, i) => line(begin - (200 - i) * 0.4)).join(""));
  const step = 20;
  let due = 0;
  const timer = setInterval(() => {
    due += ((world.logRate ?? 12) * step) / 1000;
    const count = Math.floor(due);
    due -= count;
    if (count > 0) ws.send(Array.from({ length: count }, () => line(now())).join(""));
  }, step);
  world.cutLogs = () => ws.cut();
  ws.onClose = () => clearInterval(timer);
}

/** A shell that repeats what it gets, and ends with `exit`. */
function shell({ ws, url, world }) {
  let input = "";
  world.shells = [...(world.shells ?? []), url.searchParams.get("command") ?? ""];
  ws.send(`\x1b[1m/ # \x1b[0m`);
  ws.onMessage = (data) => {
    if (typeof data === "string") {
      const size = JSON.parse(data);
      ws.size = `${size.Width}x${size.Height}`;
      return;
    }
    for (const character of data.toString()) {
      if (character !== "\r") { input += character; ws.send(character); continue; }
      if (input === "exit") return void (ws.send("\r\n"), ws.text(JSON.stringify({ ExitCode: 3 })), ws.close());
      ws.send(`\r\n${input === "size" ? (ws.size ?? `${url.searchParams.get("width")}x${url.searchParams.get("height")}`) : input && `sh: ${input}: not found`}\r\n\x1b[1m/ # \x1b[0m`);
      input = "";
    }
  };
}

/** WebSockets: path and a function of `{ world, url, match, ws }`, see websocket.mjs. */
export const sockets = [
  [/^\/skep\/v1\/logs$/, logs],
  [/^\/skep\/v1\/shell\/([^/]+)$/, shell],
];
