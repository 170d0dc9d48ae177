// Movement in the synthetic tables: an update that never ends, and any number of random changes per second.
import { id, now, random } from "./tables.mjs";

/** Replaces one task of `shop_web` every two seconds. When all are new, the next version follows. */
export function updates(world) {
  const service = world.find("Services", "shop_web");
  if (!service) return () => {};
  let minor = 4;
  const timer = setInterval(() => {
    const web = world.find("Services", "shop_web");
    if (!web) return;
    const tasks = world.tasksOf(web.ID);
    const starting = tasks.find((t) => t.State === "starting");
    const old = tasks.find((t) => t.Image && t.Desired === "running");
    if (starting) {
      world.set("Tasks", { ...starting, State: "running", Since: now() });
      for (const t of tasks) if (t.Desired === "shutdown") world.remove("Tasks", t.ID);
    } else if (old) {
      world.set("Tasks", { ...old, State: "shutdown", Desired: "shutdown", Since: now() });
      world.set("Tasks", { ...old, Image: undefined, ID: id(), State: "starting", Since: now() });
    } else {
      const before = web.Image;
      minor += 1;
      world.set("Services", { ...web, Image: `shop/web:2.${minor}`, Updated: now(), Update: { State: "updating", Started: now(), Message: "update in progress" } });
      for (const t of tasks) world.set("Tasks", { ...t, Image: before });
    }
  }, 2000);
  return () => clearInterval(timer);
}

/** Lets `rate` random tasks per second change their state. */
export function noise(world, rate) {
  if (rate <= 0) return () => {};
  const next = random(17);
  const keys = [...world.tables.Tasks.keys()];
  const timer = setInterval(() => {
    for (let i = 0; i < rate / 20; i += 1) {
      const task = world.tables.Tasks.get(keys[Math.floor(next() * keys.length)]);
      if (task) world.set("Tasks", { ...task, State: task.State === "running" && next() < 0.2 ? "starting" : "running", Since: now() });
    }
  }, 50);
  return () => clearInterval(timer);
}

/** Usage of all running tasks and of all nodes. */
export function load(world) {
  const Tasks = {};
  const Nodes = Object.fromEntries([...world.tables.Nodes.values()].filter((n) => n.State === "ready").map((n) => [n.ID, [0.1, 6e8]]));
  for (const t of world.tables.Tasks.values()) {
    const node = Nodes[t.Node];
    if (t.State !== "running" || !node) continue;
    // Each task has its own usage, which swings slowly.
    const size = (parseInt(t.ID.slice(0, 4), 36) % 100) / 100;
    const cpu = (size ** 4) * 1.6 * (1 + 0.4 * Math.sin(now() / 20 + size * 50));
    const memory = Math.round((0.04 + size ** 3) * 1.2e9);
    Tasks[t.ID] = [Number(cpu.toFixed(3)), memory];
    node[0] += cpu;
    node[1] += memory;
  }
  return { Tasks, Nodes };
}
