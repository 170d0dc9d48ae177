// Present problems of the swarm in words, most serious first. Pure functions.
import { plainError, shortError } from "./errors.ts";
import { count, duration } from "./format.ts";
import type { Node, Service } from "./rows.ts";
import type { Store } from "./store.ts";
import { ended, wanted, type Kind, type Summary } from "./summary.ts";

export interface Problem {
  kind: Kind;
  /** The object that has the problem; it begins the sentence. */
  subject: { service?: Service; node?: Node };
  text: string;
}

/** A task that waits for a shorter time, in seconds, is normal. */
const PATIENCE = 3;

/** Nodes to name in a sentence. */
const MAX_NAMED = 3;

export function nodeProblems(store: Store, now: number): Problem[] {
  const slots: RunningSlots = new Map();
  const all = [...store.Nodes.values()].map((node): Problem => ({ kind: "lost", subject: { node }, text: nodeProblem(store, node, now, slots) }));
  return all.filter((problem) => problem.text);
}

/** Why a node that is ready does not exchange packets with others. A peer that is down or cut off has a problem of its own. */
export function reachProblem(store: Store, node: Node): string {
  if (node.State !== "ready") return "";
  if (node.CutOff) return "is cut off: most other nodes do not reach it";
  const peers = (node.Silent ?? []).flatMap((id) => store.Nodes.get(id) ?? []).filter((peer) => peer.State === "ready" && !peer.CutOff);
  if (peers.length === 0) return "";
  return `does not reach ${peers.slice(0, MAX_NAMED).map((peer) => peer.Name).join(", ")}${peers.length > MAX_NAMED ? " and others" : ""}`;
}

export function problems(store: Store, now: number): Problem[] {
  const found = nodeProblems(store, now);
  const waiting: Problem[] = [];
  for (const service of store.Services.values()) {
    const problem = serviceProblem(service, store.summary(service.ID), now);
    if (problem) (problem.kind === "failed" ? found : waiting).push(problem);
  }
  return [...found, ...waiting];
}

/** What is wrong with a service, if anything. */
export function serviceProblem(service: Service, s: Summary, now: number): Problem | undefined {
  if (s.kind === "failed") {
    const text = s.update?.paused ? `the update is paused: ${plainError(s.update.message)}` : `${failing(s)}: ${shortError(s.failed?.Err || s.failed?.State || "")}`;
    return { kind: "failed", subject: { service }, text };
  }
  if (s.kind !== "waiting" || now - s.since <= PATIENCE) return undefined;
  const text = `${of(s.waiting, s.target)} ${s.waiting === 1 ? "has" : "have"} waited for ${duration(now - s.since)}${s.reason ? `: ${plainError(s.reason)}` : ""}`;
  return { kind: "waiting", subject: { service }, text };
}

/** The node that runs all tasks of a service, if others could take some: after a failure of this node, there is none left. */
export function onlyNode(store: Store, service: Service): { node: Node; tasks: number } | undefined {
  const running = [...store.tasksOf(service.ID).values()].filter((t) => t.State === "running" && wanted(t));
  const node = store.Nodes.get(running[0]?.Node ?? "");
  if ((service.Mode ?? "replicated") !== "replicated" || running.length < 2 || !node || running.some((t) => t.Node !== node.ID)) return undefined;
  const others = [...store.Nodes.values()].some((n) => n !== node && n.State === "ready" && n.Availability === "active");
  return others ? { node, tasks: running.length } : undefined;
}

/** Which tasks fail. Those that have just started again count as well: they run only until the next failure. */
function failing(s: Summary): string {
  const missing = s.target - s.running;
  const slots = Math.min(Math.max(missing, s.failures.slots, 1), Math.max(s.target, 1));
  return `${of(slots, s.target)} ${slots === 1 ? "fails" : "fail"}${missing > 0 ? "" : " again and again"}`;
}

function of(some: number, all: number): string {
  return some === all ? (all === 1 ? "its task" : `all ${all} tasks`) : `${some} of ${count(all, "task")}`;
}

function nodeProblem(store: Store, node: Node, now: number, slots: RunningSlots): string {
  const age = duration(now - (node.Since ?? now));
  if (node.State === "ready" || !node.State) {
    const largest = node.DiskWarning ? ` (${node.DiskWarning})` : "";
    if (node.DiskError) return `has a failing disk (${node.DiskError})`;
    if (node.FullDisk) return `has a full disk${largest}`;
    // Without a quorum, the manager that serves the page may be the one that is cut off.
    if (node.Role === "manager" && !node.Reachable) return store.managers?.Quorum === false ? "does not answer the manager of this page" : "cannot be reached by the other managers";
    return [reachProblem(store, node), largest && `has an almost full disk${largest}`, node.Warning && `reports: ${node.Warning}`].filter(Boolean).join("; ");
  }
  if (node.State === "unknown") return `has not reported its state for ${age}`;
  // The node also has the tasks that had ended before it was lost.
  const lost = [...store.tasksOn(node.ID).values()].filter((t) => !wanted(t) && (!ended(t) || t.State === "orphaned"));
  const replaced = lost.filter((t) => t.Slot && runningSlots(store, t.Service ?? "", slots).has(t.Slot));
  const moved = new Set(replaced.map((t) => `${t.Service} ${t.Slot}`)).size;
  const rest = moved > 0 ? `; ${count(moved, "task")} now ${moved === 1 ? "runs" : "run"} on other nodes` : "";
  return node.State === "disconnected" ? `has left the swarm ${age} ago${rest}` : `has not answered for ${age}${rest}`;
}

/** The slots with a running task, by service. Thousands of lost nodes share them. */
type RunningSlots = Map<string, Set<number | undefined>>;

function runningSlots(store: Store, service: string, known: RunningSlots): Set<number | undefined> {
  const slots = known.get(service) ?? new Set([...store.tasksOf(service).values()].filter((t) => t.State === "running" && wanted(t)).map((t) => t.Slot));
  known.set(service, slots);
  return slots;
}
