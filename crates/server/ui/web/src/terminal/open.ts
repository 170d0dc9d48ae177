// Opens a shell in a task. The terminal is a document of its own, in a tab of its own.
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { wanted } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { toast } from "../parts/toast.tsx";

export function terminalUrl(task: string): string {
  return href("terminal", task);
}

export function openTerminal(task: string): void {
  // One tab for each task: opening it again returns to the running shell.
  window.open(terminalUrl(task), `skep-shell-${task}`);
}

/** Opens a shell in the first task that runs. */
export function shell(service: Service): void {
  const task = [...store.tasksOf(service.ID).values()].find((t) => t.State === "running" && wanted(t));
  if (task) openTerminal(task.ID);
  else toast(`No task of ${service.Name} runs at present.`);
}
