// Latest changes of the swarm in words, newest first. They are read from the rows, so the page needs no history. Pure functions.
import { shortError } from "./errors.ts";
import type { Node, Service, Task } from "./rows.ts";
import type { Store } from "./store.ts";
import type { Kind } from "./summary.ts";

export interface LatestChange {
  kind: Kind;
  /** The object that has changed; it begins the sentence. */
  subject: { service?: Service; node?: Node };
  text: string;
  at: number;
}

/** States of an update in words. */
export const UPDATES: Record<string, [kind: Kind, text: string]> = {
  updating: ["starting", "update started"],
  paused: ["failed", "update paused"],
  completed: ["running", "updated"],
  rollback_started: ["starting", "rollback started"],
  rollback_paused: ["failed", "rollback paused"],
  rollback_completed: ["running", "rolled back"],
};

/** The latest change of each service and node, and the latest failure of each service. */
export function latest(store: Store, max: number): LatestChange[] {
  const found: LatestChange[] = [];
  for (const service of store.Services.values()) found.push(ofService(service));
  for (const node of store.Nodes.values()) {
    const ready = node.State === "ready";
    found.push({ kind: ready ? "running" : "lost", subject: { node }, text: `is ${node.State ?? "unknown"}`, at: node.Since ?? 0 });
  }
  const failures = new Map<string, Task>();
  for (const task of store.Tasks.values()) {
    const id = task.Service ?? "";
    if ((task.State === "failed" || task.State === "rejected") && (task.Since ?? 0) > (failures.get(id)?.Since ?? 0)) failures.set(id, task);
  }
  for (const [id, task] of failures) {
    const service = store.Services.get(id);
    const node = store.Nodes.get(task.Node ?? "")?.Name;
    const error = task.Err ? `: ${shortError(task.Err)}` : "";
    if (service) found.push({ kind: "failed", subject: { service }, text: `a task failed${node ? ` on ${node}` : ""}${error}`, at: task.Since ?? 0 });
  }
  return found.filter((change) => change.at > 0).sort((a, b) => b.at - a.at).slice(0, max);
}

function ofService(service: Service): LatestChange {
  const created = service.Created ?? 0;
  const update = service.Update;
  const updated = update?.Completed ?? update?.Started ?? 0;
  const known = UPDATES[update?.State ?? ""];
  const at = service.Updated ?? 0;
  // Changes such as scaling replace no tasks, so they are no updates. The times of one change may differ by a moment.
  // The managers also change the row of a service that has only its first settings, for example after a backup.
  const isJob = service.Mode?.endsWith("job");
  if (at > Math.max(created, updated) + 1 && (service.CanRollBack || update || isJob)) {
    // Each run of a job also changes its row.
    const text = isJob ? "run started or settings changed" : "settings changed";
    return { kind: "running", subject: { service }, text, at };
  }
  if (known && updated >= created) return { kind: known[0], subject: { service }, text: known[1], at: updated };
  return { kind: "running", subject: { service }, text: "created", at: created };
}
