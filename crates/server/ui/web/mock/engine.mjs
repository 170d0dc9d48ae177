// The part of the Engine API that the lists use: nodes, containers, images, volumes and events.
import { now } from "./tables.mjs";

const HOUR = 3600;

const CONTAINERS = [
  ["traefik", "traefik:3.1", "running", "Up 3 days", 3 * 24, [{ PublicPort: 8443, PrivatePort: 443, Type: "tcp" }]],
  ["backup", "restic/restic:0.17", "running", "Up 5 hours", 5, []],
  ["old-test", "alpine:3.20", "exited", "Exited (137) 2 days ago", 2 * 24, []],
  ["scratch", "debian:12", "created", "Created", 1, []],
].map(([name, Image, State, Status, hours, Ports], i) => ({
  Id: `${i}f3c9a1b7d2e`.repeat(6).slice(0, 64), Names: [`/${name}`], Image, ImageID: "sha256:0", Command: "/entrypoint.sh", State, Status,
  Created: Math.floor(now() - hours * HOUR), Ports, Labels: {}, Mounts: [],
}));

const IMAGES = ["nginx:1.27", "postgres:16", "shop/web:2.4", "shop/web:2.3", "traefik:3.1", "<none>:<none>"].map((tag, i) => ({
  Id: `sha256:${`${i}a7c4e9d21b8f`.repeat(6).slice(0, 64)}`, RepoTags: tag.startsWith("<") ? [] : [tag], Created: Math.floor(now() - (i + 1) * 90 * HOUR),
  Size: (i + 1) * 47_300_000, Containers: i < 3 ? i + 1 : 0,
}));

const VOLUMES = ["shop_db", "grafana", "backup-cache"].map((Name, i) => ({
  Name, Driver: "local", Scope: "local", CreatedAt: new Date((now() - (i + 1) * 400 * HOUR) * 1000).toISOString(), Mountpoint: `/var/lib/skep/volumes/${Name}`,
}));

/** Events for the start of the list, and one more each second. */
function* events(world) {
  const kinds = [["container", "start"], ["container", "health_status: healthy"], ["service", "update"], ["container", "die"], ["node", "update"], ["network", "connect"], ["container", "exec_die"]];
  for (let i = 0; ; i += 1) {
    const [Type, Action] = kinds[i % kinds.length];
    const services = [...world.tables.Services.values()];
    const nodes = [...world.tables.Nodes.values()];
    const service = services[(i * 11) % (services.length || 1)];
    const node = nodes[i % (nodes.length || 1)];
    const name = Type === "node" ? node?.Name : Type === "container" ? `${service?.Name ?? "x"}.1.${node?.ID ?? ""}` : Type === "network" ? "shop_default" : service?.Name;
    const ID = Type === "node" ? node?.ID : Type === "service" ? service?.ID : `e${i}`.padEnd(64, "0");
    const Attributes = { name, ...(Type === "container" ? { image: service?.Image, "com.docker.swarm.service.name": service?.Name } : {}), exitCode: { die: "137", exec_die: "0" }[Action] };
    yield { Type, Action, Actor: { ID, Attributes }, scope: Type === "container" ? "local" : "swarm", Node: Type === "container" ? node?.Name : "m1" };
  }
}

function sendEvents({ world, url, response }) {
  const source = events(world);
  response.writeHead(200, { "Content-Type": "application/json" });
  const line = (time) => response.write(`${JSON.stringify({ ...source.next().value, time: Math.floor(time), timeNano: Math.floor(time * 1e9) })}\n`);
  if (url.searchParams.get("since")) for (let i = 60; i > 0; i -= 1) line(now() - i * 45);
  const timer = setInterval(() => line(now()), 1000);
  response.on("close", () => clearInterval(timer));
  return undefined;
}

/** Moves the tasks of a node that is drained. */
function drain(world, node) {
  const others = [...world.tables.Nodes.values()].filter((n) => n.ID !== node.ID && n.State === "ready" && n.Availability === "active");
  [...world.tables.Tasks.values()].filter((t) => t.Node === node.ID && t.Slot && t.Desired === "running").forEach((task, i) => {
    const to = others[i % others.length];
    if (to) world.set("Tasks", { ...task, Node: to.ID, State: "starting", Since: now() });
  });
}

/** Routes: method, path and a function that returns the JSON of the response. A thrown `{ status, message }` is an error. */
export const routes = [
  ["GET", /^\/containers\/json$/, () => CONTAINERS],
  ["POST", /^\/containers\/(\w+)\/(start|stop|restart)$/, ({ match }) => {
    const container = CONTAINERS.find((c) => c.Id === match[1]);
    if (!container) throw { status: 404, message: `No such container: ${match[1]}` };
    const stopped = match[2] === "stop";
    Object.assign(container, { State: stopped ? "exited" : "running", Status: stopped ? "Exited (137) 1 second ago" : "Up 1 second" });
  }],
  ["GET", /^\/images\/json$/, () => IMAGES],
  ["GET", /^\/volumes$/, () => ({ Volumes: VOLUMES, Warnings: null })],
  ["GET", /^\/version$/, () => ({ Version: "0.9.0", ApiVersion: "1.56", Os: "linux", Arch: "amd64" })],
  ["GET", /^\/info$/, () => ({ Name: "m1", NCPU: 8, MemTotal: 2 ** 34, Containers: 4, Images: 6, ServerVersion: "0.9.0", OperatingSystem: "Debian GNU/Linux 12", KernelVersion: "6.1.0" })],
  ["GET", /^(?:\/skep\/v1)?\/events$/, sendEvents],
  ["GET", /^\/nodes\/([^/]+)$/, ({ world, match }) => {
    const node = world.find("Nodes", match[1]);
    if (!node) throw { status: 404, message: `node ${match[1]} not found` };
    return { ID: node.ID, Version: { Index: world.index }, Spec: { Role: node.Role, Availability: node.Availability, Labels: node.Labels }, Description: { Hostname: node.Name } };
  }],
  ["POST", /^\/nodes\/([^/]+)\/update$/, ({ world, match, body }) => {
    const node = world.find("Nodes", match[1]);
    if (!node) throw { status: 404, message: `node ${match[1]} not found` };
    world.set("Nodes", { ...node, Availability: body.Availability, Role: body.Role, Labels: body.Labels ?? {} });
    if (body.Availability === "drain") drain(world, node);
  }],
  ["DELETE", /^\/(nodes|networks|secrets|configs)\/([^/]+)$/, ({ world, match }) => {
    const table = match[1][0].toUpperCase() + match[1].slice(1);
    const row = world.find(table, match[2]);
    if (!row) throw { status: 404, message: `${match[1].slice(0, -1)} ${match[2]} not found` };
    if (row.Role === "manager") throw { status: 400, message: `node ${row.ID} must be demoted to worker before removal` };
    const user = [...world.tables.Services.values()].find((s) => s[table]?.includes(row.ID));
    if (user) throw { status: 400, message: `rpc error: code = InvalidArgument desc = ${match[1].slice(0, -1)} '${row.Name}' is in use by the following service: ${user.Name}` };
    world.remove(table, row.ID);
  }],
];
