// Tasks of a service in the order of their slots, divided into present and old ones. Pure functions.
import type { Task } from "../core/rows.ts";
import { ended, slotOf, wanted } from "../core/summary.ts";

/** Divides tasks. The latest task of each slot is present even if it has ended, because it shows why the slot is empty. */
export function divide(tasks: Iterable<Task>, target = Infinity): { present: Task[]; old: Task[] } {
  const live = new Set<string>();
  const last = new Map<string, Task>();
  const all = [...tasks];
  for (const task of all) {
    if (!ended(task)) live.add(slotOf(task));
    const other = last.get(slotOf(task));
    if (!other || (task.Since ?? 0) > (other.Since ?? 0)) last.set(slotOf(task), task);
  }
  const present: Task[] = [];
  const old: Task[] = [];
  for (const task of all) {
    // Slots beyond the number of replicas were removed by scaling down.
    const remains = !live.has(slotOf(task)) && last.get(slotOf(task)) === task && (wanted(task) || failed(task)) && (task.Slot ?? 0) <= target;
    (!ended(task) || remains ? present : old).push(task);
  }
  return { present, old };
}

/** Failures of the last minute by slot: a task that has just replaced a failed one is not healthy yet. */
export function failuresBefore(tasks: Iterable<Task>, since: number): Map<string, { count: number; error: string }> {
  const found = new Map<string, { count: number; error: string; latest: number }>();
  for (const task of tasks) {
    if ((task.State !== "failed" && task.State !== "rejected") || (task.Since ?? 0) < since) continue;
    const other = found.get(slotOf(task));
    const isLatest = (task.Since ?? 0) >= (other?.latest ?? 0);
    found.set(slotOf(task), { count: (other?.count ?? 0) + 1, error: isLatest ? (task.Err ?? "") : (other?.error ?? ""), latest: Math.max(task.Since ?? 0, other?.latest ?? 0) });
  }
  return found;
}

function failed(task: Task): boolean {
  return task.State === "failed" || task.State === "rejected" || task.State === "complete";
}
