// What concerns the whole swarm: the list of stacks, the timeline, protection, keys of pipelines and the network doctor.
import { latest } from "./deploys.mjs";
import { forAdmins } from "./features.mjs";
import { now } from "./tables.mjs";

const at = (offset) => new Date((now() + offset) * 1000).toISOString();
const TO = "com.skep.protect.to";

function stacks({ world }) {
  const names = new Set([...world.tables.Services.values()].flatMap((s) => s.Stack ?? []));
  return [...names].map((Name) => {
    const Current = { Number: 3, Time: at(-98 * 3600), State: "succeeded", Author: "ann", Commit: "0123456789ab" };
    const deploy = latest(world, Name);
    return { Name, Current, Latest: deploy ? { Number: 4, Time: deploy.StartedAt, State: deploy.State, Author: "ci" } : Current, Errors: deploy?.Errors ?? [] };
  });
}

/** The timeline without a filter. */
export function firstEvents(world) {
  const event = (age, Type, Action, Attributes) => ({ Type, Action, Actor: { ID: "id", Attributes }, timeNano: Math.round((now() - age) * 1e9) });
  return !world.find("Services", "shop_proxy") ? [] : [
    event(40_000, "volume", "backup_fail", { name: "blog_data", service: "blog_db", error: "the bucket is full <img src=x onerror=alert(1)>" }),
    event(390, "service", "update", { name: "shop_proxy", client: "skep@m1" }),
    event(350, "stack", "deploy_fail", { name: "shop", started: at(-400), author: "ci", error: "job shop_migrate has failed" }),
    event(40, "node", "update", { name: "worker-3", "state.new": "down" }),
    event(35, "service", "failover", { name: "shop_db", from: "worker-3", to: "worker-5", missing: "55s" }),
    event(20, "task", "fail", { name: "mail_sync.1", service: "mail_sync", node: "m2", error: "task: non-zero exit (1)" }),
  ];
}

function recovery({ world }) {
  const to = world.labels?.[TO];
  return { IsProtected: !!to, Target: to && to !== "none" ? to : null, Time: null, Error: null, IsRehearsal: false };
}

function addKey({ world, body: { Stack, PublicKey, Previews, Hosts, Ports } }) {
  const [, , Comment = ""] = PublicKey.split(" ");
  const key = { ID: `key${world.keys.length}`, Stack, Previews, Hosts, Ports, Comment, Fingerprint: `SHA256:${"x".repeat(43)}`, CreatedAt: at(0), UsedAt: null, HasServices: true, HostAccess: [] };
  world.keys.push(key);
  return key;
}

const FINDINGS = [{ Level: "ok", Text: "the kernel has VXLAN", Commands: [] }, { Level: "fault", Text: "m2 does not answer on UDP port 4789", Commands: ["ufw allow 4789/udp"] }];

/** As in engine.mjs. */
export const routes = [
  ["GET", /^\/skep\/v1\/stacks$/, stacks],
  ["GET", /^\/skep\/v1\/recovery$/, recovery],
  ["GET", /^\/swarm$/, forAdmins(({ world }) => ({ Version: { Index: 1 }, Spec: { Name: "default", Labels: world.labels } }))],
  ["POST", /^\/swarm\/update$/, ({ world, body }) => void (world.labels = body.Labels)],
  ["GET", /^\/skep\/v1\/stack-keys$/, forAdmins(({ world }) => world.keys)],
  ["POST", /^\/skep\/v1\/stack-keys$/, addKey],
  ["DELETE", /^\/skep\/v1\/stack-keys\/(.+)$/, ({ world, match }) => void (world.keys = world.keys.filter((key) => key.ID !== match[1]))],
  ["GET", /^\/skep\/v1\/network\/doctor$/, forAdmins(() => ({ Findings: FINDINGS }))],
];
