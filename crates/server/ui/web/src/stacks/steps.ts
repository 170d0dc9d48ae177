// A deploy that the managers carry out, and its steps in the words of `skep up`. Pure functions.
import type { Kind } from "../core/summary.ts";

export interface Step {
  Service: string;
  Change: "create" | "update" | "remove" | "keep";
  IsJob: boolean;
  After: string[];
  State: "waiting" | "applied" | "done" | "skipped" | "reverting" | "reverted" | "kept";
  /** Empty unless the step has failed. */
  Error: string;
  /** The task that has failed. */
  Task: string;
}

/** Response of `GET /skep/v1/stacks/NAME/deploy`. */
export interface Rollout {
  ID: string;
  State: "running" | "succeeded" | "reverting" | "failed";
  StartedAt: string;
  EndedAt: string | null;
  Errors: string[];
  Steps: Step[];
}

export const OUTCOMES: Record<Rollout["State"], [Kind, string]> = {
  running: ["starting", "A deploy is in progress"],
  succeeded: ["done", "The last deploy has succeeded"],
  reverting: ["failed", "The deploy has failed, and is being rolled back"],
  failed: ["failed", "The last deploy has failed"],
};

const VERBS: Record<Step["Change"], string> = { create: "Creating", update: "Updating", remove: "Removing", keep: "Not changed; starting" };

/** What has become of a step's service. */
export function stepState(step: Step, all: readonly Step[]): [Kind, string] {
  if (step.Change === "keep" && step.State !== "applied") return ["off", "Not changed"];
  switch (step.State) {
    case "waiting": {
      const open = step.After.filter((name) => all.some((other) => other.Service === name && other.State !== "done"));
      return ["waiting", `Waiting for ${open.join(", ") || "other services"}`];
    }
    case "applied":
      return ["starting", step.IsJob && step.Change !== "remove" ? "Running" : VERBS[step.Change]];
    case "done":
      return ["done", step.Change === "remove" ? "Removed" : step.IsJob ? "Completed" : "Converged"];
    case "skipped":
      return ["off", "Not changed"];
    case "reverting":
      return ["starting", "Returning to the previous version"];
    case "reverted":
      return ["off", step.Change === "create" ? "Removed again" : "Returned to the previous version"];
    case "kept":
      return ["waiting", step.Change === "remove" ? "Removed" : step.IsJob ? "Its changes to data are not undone" : "Not rolled back"];
  }
}
