// Arranges tasks in boxes for the map: by node, stack or label. Pure functions.
import type { Node, Service, Task } from "../core/rows.ts";
import type { Store } from "../core/store.ts";
import { ended, kindOf, WORDS, type Kind } from "../core/summary.ts";

export interface Group {
  id: string;
  title: string;
  /** Text after the title, for example the role of a node. */
  note: string;
  node?: Node | undefined;
  tasks: Task[];
}

/** Choices for `group`: `node`, `stack`, or `label:NAME`. */
export function groupings(store: Store): { id: string; title: string }[] {
  const labels = new Set<string>();
  for (const node of store.Nodes.values()) for (const name of Object.keys(node.Labels ?? {})) labels.add(name);
  return [
    { id: "", title: "node" },
    { id: "stack", title: "stack" },
    ...[...labels].sort().map((name) => ({ id: `label:${name}`, title: `label ${name}` })),
  ];
}

/** Kinds of cells on the map, in the order of the legend. */
export const CELLS: readonly Kind[] = ["running", "starting", "waiting", "failed", "lost", "off"];

/** Only tasks that have not ended are on the map. Those that are no longer wanted are about to end. */
export const CELL_WORDS: Record<Kind, string> = { ...WORDS, off: "stopping" };

/** The state of a task on the map. A task that starts again after a failure counts as failed. */
export function cellKind(store: Store, task: Task): Kind {
  const kind = kindOf(task, store.Nodes.get(task.Node ?? ""));
  if (kind !== "waiting" && kind !== "starting") return kind;
  const failed = store.summary(task.Service ?? "").failed;
  return failed && failed.Slot === task.Slot && (task.Slot || failed.Node === task.Node) ? "failed" : kind;
}

export function groups(store: Store, by: string): Group[] {
  const found = new Map<string, Group>();
  const add = (id: string, title: string, note = "", node?: Node) => {
    const old = found.get(id);
    if (old) return old;
    const group: Group = { id, title, note, node, tasks: [] };
    found.set(id, group);
    return group;
  };
  if (!by) for (const node of nodesInOrder(store)) add(node.ID, node.Name, noteOf(node), node);
  for (const task of store.Tasks.values()) {
    if (ended(task)) continue;
    const service = store.Services.get(task.Service ?? "");
    const node = store.Nodes.get(task.Node ?? "");
    const [id, title] = keyOf(by, service, node);
    add(id, title).tasks.push(task);
  }
  const order = serviceOrder(store);
  const list = [...found.values()];
  for (const group of list) {
    group.tasks.sort((a, b) => (order.get(a.Service ?? "") ?? 0) - (order.get(b.Service ?? "") ?? 0) || (a.Slot ?? 0) - (b.Slot ?? 0) || (a.ID < b.ID ? -1 : 1));
  }
  // Tasks without a node wait for one: that comes first.
  if (!by) return list.sort((a, b) => Number(!!a.node) - Number(!!b.node));
  return list.sort((a, b) => (a.id === "" ? 1 : b.id === "" ? -1 : a.title < b.title ? -1 : 1));
}

function keyOf(by: string, service: Service | undefined, node: Node | undefined): [string, string] {
  if (by === "stack") return [service?.Stack ?? "", service?.Stack ?? "without a stack"];
  if (!by) return node ? [node.ID, node.Name] : ["", "no node yet"];
  const value = node?.Labels?.[by.slice("label:".length)];
  return value === undefined ? ["", `without ${by.slice("label:".length)}`] : [value, value];
}

function noteOf(node: Node): string {
  if (node.State !== "ready") return node.State ?? "unknown";
  if (node.Availability === "drain") return "drained";
  if (node.Availability === "pause") return "paused";
  return node.Leader ? "leader" : node.Role === "worker" ? "" : (node.Role ?? "");
}

/** Managers first, then by name. */
function nodesInOrder(store: Store): Node[] {
  const names = new Intl.Collator("en", { numeric: true });
  return [...store.Nodes.values()].sort((a, b) => Number(b.Role === "manager") - Number(a.Role === "manager") || names.compare(a.Name, b.Name));
}

function serviceOrder(store: Store): Map<string, number> {
  return new Map([...store.Services.values()].sort((a, b) => (a.Name < b.Name ? -1 : 1)).map((s, i) => [s.ID, i]));
}
