// Synthetic tables: a shop with every kind of trouble, a calm one of three hosts, and a swarm of 10,000 tasks.

/** Random numbers that are the same in each run, so that screenshots can be compared. */
export function random(seed) {
  let state = seed >>> 0 || 1;
  return () => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) / 2 ** 32;
  };
}

let ids = random(7);
/** A Docker ID: 25 characters. */
export function id() {
  return Array.from({ length: 25 }, () => "0123456789abcdefghijklmnopqrstuvwxyz"[Math.floor(ids() * 36)]).join("");
}

export const now = () => Date.now() / 1000;
const GIB = 2 ** 30;
const DAY = 86_400;

export class World {
  tables = { Services: new Map(), Tasks: new Map(), Nodes: new Map(), Networks: new Map(), Secrets: new Map(), Configs: new Map() };
  index = 1;
  /** Moves, restores and renewals that the page has requested. */
  requests = [];
  /** Keys of pipelines. */
  keys = [];
  swarm = { State: "active", Role: "manager", ClusterID: "c1", Name: "shop-prod", Managers: [] };
  /** Called with table and row, or with table, `undefined` and an ID. */
  onChange = () => {};

  set(table, row) {
    this.tables[table].set(row.ID, row);
    this.index += 1;
    this.onChange(table, row);
    return row;
  }

  remove(table, key) {
    if (!this.tables[table].delete(key)) return;
    this.index += 1;
    this.onChange(table, undefined, key);
  }

  /** An object by ID or name. */
  find(table, key) {
    return this.tables[table].get(key) ?? [...this.tables[table].values()].find((row) => row.Name === key);
  }

  tasksOf(service) {
    return [...this.tables.Tasks.values()].filter((t) => t.Service === service);
  }

  node(Name, more = {}) {
    const manager = more.Role === "manager";
    return this.set("Nodes", {
      ID: id(), Name, Role: "worker", State: "ready", Since: now() - 40 * DAY, Availability: "active",
      Address: `10.0.0.${this.tables.Nodes.size + 1}`, Version: "0.9.0", Os: "linux", Arch: "x86_64", Cpus: 8, Memory: 16 * GIB,
      ...(manager ? { Reachable: true } : {}), Labels: {}, ...more,
    });
  }

  service(Name, Image, Replicas, more = {}) {
    const stack = /^(.+?)_/.exec(Name)?.[1];
    return this.set("Services", {
      ID: id(), Name, ...(stack ? { Stack: stack } : {}), Image, Mode: "replicated", Replicas, Created: now() - 90 * DAY,
      Updated: now() - 3 * DAY, Version: this.index, CanRollBack: true, ...more,
    });
  }

  task(service, Slot, node, more = {}) {
    return this.set("Tasks", {
      ID: id(), Service: service.ID, ...(Slot ? { Slot } : {}), ...(node ? { Node: node.ID } : {}), State: "running", Desired: "running",
      Since: now() - DAY, ...more,
    });
  }
}

function networks(world, stacks) {
  world.set("Networks", { ID: id(), Name: "ingress", Driver: "overlay", Scope: "swarm", Subnets: ["10.255.0.0/16"], Ingress: true });
  return Object.fromEntries(stacks.map((stack, i) => [stack, world.set("Networks", {
    ID: id(), Name: `${stack}_default`, Stack: stack, Driver: "overlay", Scope: "swarm", Subnets: [`10.0.${i + 1}.0/24`],
    ...(i === 1 ? { Encrypted: true } : {}), ...(i === 2 ? { Internal: true } : {}), ...(i === 0 ? { Attachable: true } : {}),
  })]));
}

/** Spreads the tasks of services evenly over nodes. */
function spread(world, nodes, services, next) {
  let at = 0;
  for (const service of services) {
    if (service.Mode === "global") {
      for (const node of nodes) world.task(service, 0, node, { Since: now() - next() * 30 * DAY });
      continue;
    }
    for (let slot = 1; slot <= service.Replicas; slot += 1) {
      world.task(service, slot, nodes[at % nodes.length], { Since: now() - next() * 30 * DAY });
      at += 1;
    }
  }
}

/** Nine nodes, six stacks and 31 services. One node is down, one service waits, one fails and one is updated. */
export function shop() {
  const world = new World();
  const next = random(3);
  const m1 = world.node("m1", { Role: "manager", Leader: true, Labels: { zone: "a" } });
  const nodes = [m1, ...["m2", "m3"].map((n, i) => world.node(n, { Role: "manager", Labels: { zone: "bc"[i] } }))];
  for (let i = 1; i <= 6; i += 1) nodes.push(world.node(`worker-${i}`, { Memory: 32 * GIB, Cpus: 16, Labels: { zone: "abc"[i % 3], ...(i === 1 ? { disk: "ssd" } : {}) } }));
  const down = nodes[5];
  const alive = nodes.filter((n) => n !== down);
  world.swarm.Managers = ["m1 10.0.0.1:2377", "m2 10.0.0.2:2377", "m3 10.0.0.3:2377"];
  world.swarm.NodeID = m1.ID;
  const nets = networks(world, ["shop", "blog", "data", "monitor", "mail", "ci"]);
  const secrets = ["shop_db_password", "shop_stripe_key", "shop_tls_2026", "mail_key", "ci_deploy_key"].map((Name, i) =>
    world.set("Secrets", { ID: id(), Name, Stack: Name.split("_")[0], Created: now() - (i + 1) * 9 * DAY, Updated: now() - i * 5 * DAY }));
  world.set("Secrets", { ID: "backupkey", Name: "backup-key", Created: now() - 80 * DAY, Updated: now() - 80 * DAY });
  const configs = ["shop_nginx.conf", "monitor_prometheus.yml", "mail_main.cf"].map((Name, i) =>
    world.set("Configs", { ID: id(), Name, Stack: Name.split("_")[0], Created: now() - (i + 2) * 12 * DAY, Updated: now() - i * 3 * DAY }));
  const in_ = (stack, more = {}) => ({ Networks: [nets[stack].ID], ...more });
  const plain = [
    world.service("shop_api", "shop/api:5.12.1", 6, in_("shop", { Secrets: [secrets[0].ID, secrets[1].ID], Updated: now() - 7200 })),
    world.service("shop_db", "postgres:16", 1, in_("shop", { Secrets: [secrets[0].ID], Updated: now() - 14 * DAY, Memory: 4 * GIB, Cpu: 2 })),
    world.service("shop_cache", "redis:7.2", 2, in_("shop", { Updated: now() - 30 * DAY })),
    world.service("shop_search", "opensearch:2.11", 3, in_("shop", { Updated: now() - 8 * DAY })),
    world.service("shop_images", "shop/images:1.4", 4, in_("shop", { Updated: now() - 2 * DAY })),
    world.service("shop_proxy", "nginx:1.27", 3, in_("shop", { Ports: ["80:80/tcp", "443:443/tcp"], Configs: [configs[0].ID], Secrets: [secrets[2].ID] })),
    world.service("blog_web", "ghost:5.80", 2, in_("blog", { Ports: ["8080:2368/tcp"], Updated: now() - 21 * DAY })),
    world.service("blog_db", "mariadb:11", 1, in_("blog", { Updated: now() - 21 * DAY })),
    world.service("data_ingest", "data/ingest:0.31", 8, in_("data")),
    world.service("data_queue", "rabbitmq:3.13", 3, in_("data", { Updated: now() - 45 * DAY })),
    world.service("data_warehouse", "clickhouse:24.3", 2, in_("data", { Updated: now() - 11 * DAY })),
    world.service("data_notebooks", "jupyter:7", 1, in_("data", { Ports: ["8888:8888/tcp"] })),
    world.service("monitor_agent", "prom/node-exporter:1.8", 0, in_("monitor", { Mode: "global", Updated: now() - 60 * DAY })),
    world.service("monitor_prometheus", "prom/prometheus:2.53", 1, in_("monitor", { Ports: ["9090:9090/tcp"], Configs: [configs[1].ID] })),
    world.service("monitor_grafana", "grafana/grafana:11.1", 1, in_("monitor", { Ports: ["3000:3000/tcp"] })),
    world.service("monitor_alerts", "prom/alertmanager:0.27", 2, in_("monitor")),
    world.service("mail_smtp", "postfix:3.8", 2, in_("mail", { Ports: ["25:25/tcp", "587:587/tcp"], Configs: [configs[2].ID], Secrets: [secrets[3].ID] })),
    world.service("mail_imap", "dovecot:2.3", 2, in_("mail", { Ports: ["993:993/tcp"] })),
    world.service("ci_server", "forgejo:8.0", 1, in_("ci", { Ports: ["3001:3000/tcp"] })),
    world.service("ci_runner", "forgejo/runner:4.0", 6, in_("ci", { Secrets: [secrets[4].ID], Updated: now() - 4 * DAY })),
    world.service("registry", "registry:2", 1, { Ports: ["5000:5000/tcp"], Updated: now() - 120 * DAY }),
    world.service("old_import", "data/import:0.9", 0, { Updated: now() - 200 * DAY }),
  ];
  spread(world, alive, plain, next);
  const job = world.service("data_nightly", "data/report:1.2", 1, in_("data", { Mode: "replicated-job", Updated: now() - 9 * 3600 }));
  world.task(job, 1, alive[4], { State: "complete", Desired: "complete", Since: now() - 8 * 3600 });
  // Waits for a label that no node with free memory has.
  const pay = world.service("shop_pay", "shop/pay:1.9", 3, in_("shop", { Secrets: [secrets[1].ID], Updated: now() - 130, Memory: 2 * GIB }));
  for (const slot of [1, 2]) world.task(pay, slot, nodes[3], { Since: now() - 4000 });
  world.task(pay, 3, undefined, { State: "pending", Since: now() - 120, Err: "no suitable node (8 nodes lack the label disk=ssd; 1 node lacks 2 GiB of memory)" });
  // Fails again and again.
  const sync = world.service("mail_sync", "mail/sync:2.0", 1, in_("mail", { Updated: now() - 400 }));
  for (let i = 3; i >= 1; i -= 1) world.task(sync, 1, alive[i], { State: "failed", Desired: "shutdown", Since: now() - i * 20, Err: "task: non-zero exit (1): cannot read /run/secrets/mail_key" });
  world.task(sync, 1, alive[5], { State: "ready", Desired: "ready", Since: now() - 3 });
  // An update in progress: see changes.mjs.
  const web = world.service("shop_web", "shop/web:2.4", 7, in_("shop", { Ports: ["8000:8080/tcp"], Updated: now() - 20, Update: { State: "updating", Started: now() - 20, Message: "update in progress" } }));
  for (let slot = 1; slot <= 7; slot += 1) {
    const old = slot > 4;
    world.task(web, slot, alive[(slot * 3) % alive.length], old ? { Image: "shop/web:2.3", Since: now() - 5 * DAY } : { Since: now() - 20 + slot * 3 });
  }
  // Tasks of the lost node run elsewhere by now.
  world.set("Nodes", { ...down, State: "down", Since: now() - 40, Message: "no heartbeat for 5 s" });
  for (const task of [...world.tables.Tasks.values()].filter((t) => t.Slot && t.State === "running" && !t.Image).slice(5, 16)) {
    world.set("Tasks", { ...task, ID: id(), Node: down.ID, Desired: "shutdown", State: "running", Since: now() - 6 * DAY });
    world.set("Tasks", { ...task, Since: now() - 35 });
  }
  return world;
}

/** Three managers and two healthy services. */
export function calm() {
  const world = new World();
  world.swarm.Name = "default";
  const nodes = ["m1", "m2", "m3"].map((name, i) => world.node(name, { Role: "manager", ...(i === 0 ? { Leader: true } : {}) }));
  world.swarm.NodeID = nodes[0].ID;
  world.swarm.Managers = nodes.map((n) => `${n.Name} ${n.Address}:2377`);
  const nets = networks(world, ["shop"]);
  const services = [world.service("web", "nginx:1.27", 3, { Ports: ["8080:80/tcp"], Networks: [nets.shop.ID] }), world.service("shop_db", "postgres:16", 1, { Networks: [nets.shop.ID] })];
  spread(world, nodes, services, random(5));
  return world;
}

/** 100 nodes, 1,000 services and 10,000 tasks. */
export function large(size = 100) {
  const world = new World();
  const next = random(11);
  const nodes = [];
  for (let i = 1; i <= size; i += 1) {
    nodes.push(world.node(`node-${String(i).padStart(3, "0")}`, { ...(i <= 5 ? { Role: "manager", Leader: i === 1 } : {}), Cpus: 64, Memory: 256 * GIB, Labels: { zone: "abcd"[i % 4] } }));
  }
  world.swarm.NodeID = nodes[0].ID;
  const services = [];
  for (let i = 0; i < 1000; i += 1) {
    const stack = `team${String(i % 50).padStart(2, "0")}`;
    services.push(world.service(`${stack}_service-${String(i).padStart(4, "0")}`, `registry.example/${stack}/app:${1 + (i % 9)}.${i % 7}`, 10, { Updated: now() - next() * 90 * DAY }));
  }
  spread(world, nodes, services, next);
  return world;
}

/** A manager without any service. */
export function empty() {
  const world = new World();
  world.swarm.Name = "default";
  world.swarm.NodeID = world.node("m1", { Role: "manager", Leader: true, Since: now() - 30 }).ID;
  networks(world, []);
  return world;
}

export const SCENES = { shop, calm, large, wide: () => large(10_000), empty };
