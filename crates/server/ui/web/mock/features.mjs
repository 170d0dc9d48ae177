// Host names, volumes, backups, schedules and autoscaling of the scene `shop`. `world.requests` records the changes, for tests.
import { now } from "./tables.mjs";

const HOUR = 3600;
const at = (offset) => new Date((now() + offset) * 1000).toISOString();
const BACKUP = { "skep.backup": "0 3 * * *", "skep.backup.to": "s3://backups/shop", "skep.backup.secret": "backup-key", "skep.backup.keep": "7d 4w" };
/** Errors come from other servers, and must stay text. */
const MARKUP = "<img src=x onerror=alert(1)>";

/** Labels by the name of their service. */
export const LABELS = {
  shop_proxy: { "skep.host": "shop.example.com,*.shop.example.com" },
  blog_web: { "skep.host": "blog.example.com" },
  old_import: { "skep.host": "import.example.com", "skep.scale.min": "0", "skep.scale.max": "1" },
  shop_images: { "skep.scale.min": "2", "skep.scale.max": "8", "skep.scale.cpu": "70%" },
  data_nightly: { "skep.schedule": "0 3 * * *" },
  ci_server: { "skep.expires": at(50 * HOUR) },
  shop_db: BACKUP,
  blog_db: BACKUP,
};

/** Name, holder and service of each volume. */
const VOLUMES = [["shop_pgdata", "worker-5", "shop_db"], ["import_files", "worker-5", "old_import"], ["blog_data", "worker-2", "blog_db"], ["grafana_data", "worker-3", "monitor_grafana"]];
const BACKUPS = [59, 35, 11].map((hours) => ({ Volume: "shop_pgdata", Time: at(-hours * HOUR), Origin: "origin1", Size: 1e10 - hours * 1e7 }));

const nodeId = (world, name) => world.find("Nodes", name)?.ID;
const isShop = (world) => !!world.find("Services", "shop_proxy");

export function mounts(name) {
  const own = VOLUMES.filter(([, , service]) => service === name).map(([Source]) => ({ Type: "volume", Source, Target: "/data" }));
  return own.length > 0 ? { Mounts: own } : {};
}

/** The fields that Skep adds to a service. */
export function fields(spec) {
  switch (spec.Name) {
    case "old_import":
      return { Scale: { Asleep: true } };
    case "shop_images":
      return { Scale: { Changes: [{ At: at(-HOUR), From: 2, To: 4, Cause: "cpu 96 % of 70 %" }], Reduction: { At: at(200), Replicas: 3, Cause: "cpu 41 % of 70 %" } } };
    case "data_nightly": {
      const run = (hours, Outcome) => ({ DueAt: at(-hours * HOUR), Reason: "schedule", Outcome, StartedAt: at(-hours * HOUR), EndedAt: at(750 - hours * HOUR) });
      const requested = spec.TaskTemplate.ForceUpdate > 0 ? [{ DueAt: at(0), Reason: "request", Outcome: "running", StartedAt: at(0) }] : [];
      return { Schedule: { Runs: [run(33, "failed"), run(9, "succeeded"), ...requested], ...(spec.Labels["skep.schedule.pause"] ? {} : { NextRun: at(15.5 * HOUR) }) } };
    }
    default:
      return {};
  }
}

function entry({ world }) {
  const valid = { ExpiresAt: at(2000 * HOUR), RenewsAt: at(1400 * HOUR) };
  const Hosts = [
    { Host: "shop.example.com", Path: "/", Service: "shop_proxy", Tasks: 3, ...valid },
    { Host: "*.shop.example.com", Path: "/", Service: "shop_proxy", Tasks: 3, OwnCertificate: true, ExpiresAt: at(900 * HOUR) },
    { Host: "import.example.com", Path: "/", Service: "old_import", Tasks: 0, ...valid },
    { Host: "blog.example.com", Path: "/", Service: "blog_web", Tasks: 2, Error: `DNS has no address for it ${MARKUP}`, NextAttempt: at(600) },
  ];
  return { CA: "https://ca.example/directory", Hosts: isShop(world) ? Hosts : [], Nodes: [{ Hostname: "m1", Error: "" }] };
}

function requests({ url, response }) {
  const line = ([age, Host, Path, Status, Task]) => ({ Time: at(-age), Client: "203.0.113.9", Method: "GET", Host, Path, Status, Duration: Task ? 48_200 : 130, Task, Node: "m1" });
  const all = [[2 * HOUR, "blog.example.com", "/feed", 503], [300, "eu.shop.example.com", "/cart", 500, "shop_proxy.1"], [200, "blog.example.com", `/${MARKUP}`, 502, "blog_web.2"], [90, "blog.example.com", "/", 503]];
  const host = url.searchParams.get("host");
  response.writeHead(200, { "Content-Type": "application/x-ndjson" });
  response.end(all.map(line).filter((r) => !host || r.Host === host).map((r) => `${JSON.stringify(r)}\n`).join(""));
}

function scaleHistory() {
  const load = Array.from({ length: 1440 }, (_, i) => 1.2 + 0.8 * Math.sin(i / 230) + 0.05 * Math.sin(i / 9));
  const Replicas = load.map((_, i) => Math.max(2, Math.ceil(load[i - (i % 30)] / 0.35)));
  return { Start: Math.floor(now()) - 24 * HOUR, Step: 60, Replicas, Targets: [{ Metric: "cpu", Target: 0.35, Averages: load.map((all, i) => all / Replicas[i]) }] };
}

export function firstVolumes(world) {
  return isShop(world) ? VOLUMES.map(([Name, node, service]) => ({ Name, NodeID: nodeId(world, node), Services: [service], Protected: true, Copies: [] })) : [];
}

function records({ world }) {
  return world.volumes;
}

function data({ world }) {
  const problem = (Reason, Verdict, Text) => ({ Object: "", Reason, Verdict, Text, Remedy: "" });
  const scheduled = (Name, { Time, Size }, more) => ({ Name, To: BACKUP["skep.backup.to"], IsScheduled: world.volumes.some((v) => v.Name === Name && v.Services.length > 0), Time, Size, ...more });
  const backups = {
    shop_pgdata: scheduled("shop_pgdata", world.lastBackup ?? BACKUPS.at(-1), { Next: at(13 * HOUR), Check: world.check }),
    blog_data: scheduled("blog_data", { Time: at(-59 * HOUR), Size: 3e8 }, { Problem: problem("backup-failed", "failed", `the backup of blog_data failed: the bucket is full ${MARKUP}`) }),
  };
  const volume = ({ Name, NodeID, Services }) => {
    const [Backup = null, holder, IsPreview] = [backups[Name], world.tables.Nodes.get(NodeID), Services[0] === "ci_server"];
    const away = holder?.State === "down" && problem("holder-away", "lost", `its node ${holder.Name} is down`);
    const Problems = [away, Backup ? Backup.Problem : !IsPreview && problem("no-backup", "at-risk", "no backup")].filter(Boolean);
    const Standby = Name === "shop_pgdata" && !world.hasNoStandby ? { NodeID: nodeId(world, "m2"), State: "current" } : null;
    return { Name, NodeID, Services, Verdict: Problems[0]?.Verdict ?? (IsPreview ? "unneeded" : "safe"), Problems, IsPreview, Backup, Standby };
  };
  const Volumes = world.volumes.map(volume);
  return { Volumes, Services: Volumes.map((v) => ({ Name: v.Services[0], Backups: v.Backup ? [v.Backup] : [], Standbys: v.Standby ? [v.Standby] : [], Unrecorded: [] })) };
}

function failures({ world }) {
  const Problems = [{ Kind: "data", Service: "blog_db", Text: "blog_db would wait, because only this node has blog_data", Advice: "skep service update --label-add skep.volume.copies=2 blog_db" }];
  return { Nodes: [...world.tables.Nodes.values()].map((n) => ({ NodeID: n.ID, Hostname: n.Name, Problems: n.Name === "worker-2" ? Problems : [] })), Unchecked: 0 };
}

/** Begins a move or a restore. It stays in its first step while `world.holdsMoves` is set. */
function begin(world, volume, To, IsRestore) {
  const record = records({ world }).find((r) => r.Name === volume);
  world.move = { ID: `move${world.requests.length}`, Volumes: [volume], From: record.NodeID, To, Service: record.Services[0], Step: "copying", Size: 1e10, Sent: 4e9, IsRestore };
  return world.move;
}

function progress({ world }) {
  if (world.move.Step === "copying" && !world.holdsMoves) {
    world.move.Step = "done";
    world.volumes.find((r) => r.Name === world.move.Volumes[0]).NodeID = world.move.To;
  }
  return world.move;
}

function move({ world, match, body }) {
  if (body.Node === nodeId(world, "worker-6") && !body.Replace) throw { status: 409, message: `worker-6 has a volume ${match[1]}: to put it aside, add --replace` };
  world.requests.push({ move: match[1], ...body });
  return begin(world, match[1], body.Node, false);
}

function backups({ world, match: [, volume, work], body }) {
  const record = records({ world }).find((r) => r.Name === volume);
  const NodeID = body.Node || record.NodeID;
  const checked = BACKUPS.with(0, { ...BACKUPS[0], Damage: "a pack is missing" });
  const answer = { NodeID, Hostname: world.find("Nodes", NodeID).Name, Services: record.Services.map((Name) => ({ Name, HasTask: true })) };
  if (work === "list") return { ...answer, Backups: world.check ? checked : BACKUPS };
  if (work === "make" && volume === "blog_data") throw { status: 409, message: `blog_data is not backed up: the bucket is full ${MARKUP}` };
  if (work === "make") return { ...answer, Backups: [(world.lastBackup = { Volume: volume, Time: at(0), Size: 1e10, Sent: 4e7 })] };
  if (work === "check") {
    world.check = { Time: at(0), Backups: 3, Damaged: 1 };
    return { ...answer, Backups: checked };
  }
  if (work === "choose") return { ...answer, Backups: BACKUPS.filter((b) => Math.floor(Date.parse(b.Time) / 1000) <= (body.Until ?? Infinity)).slice(-1) };
  world.requests.push({ [work]: volume, ...body });
  if (work === "to-volume") return { ...answer, Backups: [] };
  return { ...answer, ID: begin(world, volume, NodeID, true).ID, Backups: [] };
}

/** As the managers do, which permit viewers only a list of calls. */
export const forAdmins = (handle) => (request) => {
  if (request.state === "viewer") throw { status: 403, message: "viewers cannot make this call" };
  return handle(request);
};

const MOVE = /^\/skep\/v1\/volumes\/([^/]+)\/move$/;

/** As in engine.mjs. */
export const routes = [
  ["GET", /^\/skep\/v1\/entry$/, forAdmins(entry)],
  ["POST", /^\/skep\/v1\/entry\/renew$/, ({ world, body }) => void world.requests.push({ renew: body.Hosts })],
  ["GET", /^\/skep\/v1\/swarm-volumes$/, forAdmins(records)],
  ["GET", /^\/skep\/v1\/swarm\/data$/, data],
  ["GET", /^\/skep\/v1\/swarm\/failures$/, failures],
  ["POST", /^\/skep\/v1\/swarm-backups\/([^/]+)\/(list|choose|restore|to-volume|make|check)$/, backups],
  ["GET", /^\/skep\/v1\/entry\/logs$/, forAdmins(requests)],
  ["GET", /^\/skep\/v1\/services\/[^/]+\/scale-history$/, scaleHistory],
  ["POST", MOVE, move],
  ["GET", MOVE, forAdmins(progress)],
  ["DELETE", MOVE, ({ world }) => Object.assign(world.move, { Step: "cancelled", Error: "a user cancelled it" })],
];
