// Condition of tasks and services, derived from their rows. Pure functions.
import { shortError } from "./errors.ts";
import type { Node, Service, Task } from "./rows.ts";

/** Kinds of marks. Each has a shape and a colour of its own, see parts/mark.tsx. */
export type Kind = "running" | "starting" | "waiting" | "failed" | "lost" | "done" | "off";

/** Position of a task state in its life. */
const ORDER: Record<string, number> = {
  new: 1, pending: 2, assigned: 3, accepted: 4, preparing: 5, ready: 6, starting: 7, running: 8,
  complete: 9, shutdown: 10, failed: 11, rejected: 12, remove: 13, orphaned: 14,
};

/** True if the task will not run again. */
export function ended(task: Task): boolean {
  return (ORDER[task.State] ?? 0) >= 9;
}

/** True if the managers want this task to run, now or soon. Others are being stopped, or are history. */
export function wanted(task: Task): boolean {
  return (ORDER[task.Desired] ?? 0) <= 9 && task.Desired !== "remove";
}

export function kindOf(task: Task, node?: Node): Kind {
  if (task.State === "orphaned" || (node?.State === "down" && !ended(task))) return "lost";
  if (task.State === "failed" || task.State === "rejected") return "failed";
  if (task.State === "complete") return "done";
  if (ended(task)) return "off";
  if (task.State === "running") return wanted(task) ? "running" : "off";
  return (ORDER[task.State] ?? 0) <= 2 || task.State === "ready" ? "waiting" : "starting";
}

/** When a task got its state. A lost one has reported nothing, so the time is that of its node. */
export function sinceOf(task: Task, node?: Node): number | undefined {
  return node?.State === "down" && !ended(task) ? node.Since : task.Since;
}

export interface Summary {
  kind: Kind;
  /** Tasks that run, or for jobs have completed. */
  running: number;
  /** Tasks that should run. */
  target: number;
  /** Tasks without a node, and the reason of the first. */
  waiting: number;
  reason: string;
  /** Time since which the oldest of them waits. */
  since: number;
  /** Latest failure, if a task of its slot does not run at present, or not for long. */
  failed: Task | undefined;
  /** Failures of the last minute, the number of slots that had one, and the time of the first. */
  failures: { count: number; slots: number; since: number };
  /** Time after which this summary must be computed again, even without a change. */
  until: number;
  /** Progress of an update: tasks that have the new version. */
  update: { done: number; back: boolean; paused: boolean; message: string } | undefined;
}

/** A task that has failed again runs reliably only after this time, in seconds. Before, its service would flicker between good and bad. */
const PROBATION = 60;

/** Tasks of one slot, or of one node if the service is global. */
export function slotOf(task: Task): string {
  return task.Slot ? String(task.Slot) : (task.Node ?? "");
}

/** True for a task of a job's earlier run. It says nothing about the present one. */
export function isOfEarlierRun(task: Task, service: Service | undefined): boolean {
  return (task.Iteration ?? 0) < (service?.Iteration ?? 0);
}

export function summarize(service: Service | undefined, tasks: Iterable<Task>, now: number): Summary {
  const mode = service?.Mode ?? "replicated";
  const job = mode.endsWith("job");
  const out: Summary = {
    kind: "running", running: 0, target: 0, waiting: 0, reason: "", since: 0, failed: undefined, update: undefined, until: Infinity,
    failures: { count: 0, slots: 0, since: 0 },
  };
  const serving = new Set<string>();
  const slots = new Set<string>();
  const blocked = new Set<string>();
  let failures: Task[] = [];
  const update = service?.Update;
  const updating = /^(rollback_)?(updating|started|paused)$/.test(update?.State ?? "");
  let done = 0;
  let hasTasks = false;
  for (const task of tasks) {
    if (isOfEarlierRun(task, service)) continue;
    hasTasks = true;
    if (wanted(task)) slots.add(slotOf(task));
    if (task.State === "failed" || task.State === "rejected") failures.push(task);
    if (job ? task.State === "complete" : task.State === "running" && wanted(task)) {
      serving.add(slotOf(task));
      if (!task.Image && (task.Since ?? 0) >= (update?.Started ?? 0)) done += 1;
    } else if (wanted(task) && task.State === "pending") {
      out.waiting += 1;
      if (task.Err) blocked.add(slotOf(task));
      out.reason ||= task.Err ?? "";
      out.since = Math.min(out.since || Infinity, task.Created ?? task.Since ?? 0);
    }
  }
  // The managers' reason why a slot waits is newer than its failures.
  failures = failures.filter((task) => !blocked.has(slotOf(task)));
  out.running = serving.size;
  out.target = mode.startsWith("global") ? slots.size : (service?.Replicas ?? 0);
  for (const task of failures) {
    if (!serving.has(slotOf(task)) && (task.Since ?? 0) >= (out.failed?.Since ?? 0)) out.failed = task;
  }
  const last = failures.reduce((a: Task | undefined, b) => ((b.Since ?? 0) > (a?.Since ?? 0) ? b : a), undefined);
  const until = (last?.Since ?? 0) + PROBATION;
  if (failures.length > 1 && !out.failed && until > now && !job) {
    out.failed = last;
    out.until = until;
  }
  const recent = failures.filter((t) => (t.Since ?? 0) + PROBATION > now);
  out.failures = { count: recent.length, slots: new Set(recent.map(slotOf)).size, since: Math.min(...recent.map((t) => t.Since ?? 0)) };
  if (updating && update) {
    const state = update.State ?? "";
    out.update = { done, back: state.startsWith("rollback"), paused: state.endsWith("paused"), message: update.Message ?? "" };
  }
  // A job with a schedule has no task until its first run.
  if (job && !hasTasks) out.target = 0;
  out.kind = condition(out, job);
  return out;
}

function condition(s: Summary, job: boolean): Kind {
  if (s.running >= s.target && !s.update?.paused && s.until === Infinity) return s.target === 0 ? "off" : job ? "done" : "running";
  if (s.failed || s.update?.paused) return "failed";
  return s.waiting > 0 ? "waiting" : "starting";
}

/** Kinds by severity: what needs attention comes first. */
export const SEVERITY: readonly Kind[] = ["failed", "lost", "waiting", "starting", "running", "done", "off"];

/** Words for the kinds, used in filters, legends and for screen readers. */
export const WORDS: Record<Kind, string> = {
  running: "running", starting: "starting", waiting: "waiting", failed: "failed", lost: "lost", done: "complete", off: "stopped",
};

/** True if somebody should look at it. */
export function bad(kind: Kind): boolean {
  return kind === "failed" || kind === "waiting" || kind === "lost";
}

/** What is wrong with a service, for lists. Empty if it needs no attention. */
export function trouble(s: Summary): string {
  if (!bad(s.kind)) return "";
  return s.update?.paused ? `update paused: ${s.update.message}` : shortError(s.failed?.Err || s.reason);
}

/** Name of a task as in `docker service ps`: `web.3`, or `web.NODE` if the service is global. */
export function taskName(task: Task, service: Service | undefined, node?: Node): string {
  return `${service?.Name ?? task.Service ?? "?"}.${task.Slot || node?.Name || (task.Node ?? task.ID).slice(0, 12)}`;
}
