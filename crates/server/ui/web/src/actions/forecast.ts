// Forecasts of the managers as sentences. Pure functions.
import { compare } from "../core/filter.ts";
import { count } from "../core/format.ts";

/** Response of `POST /skep/v1/forecast`. Nodes and services are IDs. */
export interface Forecast {
  /** `Volumes` are those whose files stay on the old node. */
  Moves?: { Service: string; Slot?: number; From: string; To: string; Volumes?: string[]; FailsOver?: boolean }[];
  Starts?: { Service: string; Slot?: number; To: string }[];
  Stops?: { Service: string; Slot?: number; From: string }[];
  /** `MoveTo` is a node to which the volumes of the task can move. */
  Waits?: { Service: string; Slot?: number; Reason?: string; From?: string; MoveTo?: string; NeedsFiles?: boolean }[];
  /** Slots with files on a drained node, but no task. */
  Idle?: { Service: string; Volumes: string[]; MoveTo?: string; NeedsFiles?: boolean }[];
  /** Standbys of the volumes on a drained node. One with `FailsOver` takes over at once, one with a `Reason` never, others after catching up. */
  Standbys?: { Service: string; Slot?: number; To?: string; Volumes: string[]; FailsOver?: boolean; Reason?: string }[];
}

/** Names of objects by ID. */
export interface Names {
  service: (id: string) => string;
  node: (id: string) => string;
}

export interface Line {
  kind: "moves" | "replaced" | "starts" | "stops" | "waits";
  task: string;
  detail: string;
}

/** One sentence, such as `20 tasks move to 4 nodes; 2 find no suitable node and will wait`. */
export function summary(forecast: Forecast): string {
  const { Starts = [], Stops = [], Waits = [] } = forecast;
  // An update also lists tasks whose replacements start on the same node.
  const Moves = (forecast.Moves ?? []).filter((m) => m.From !== m.To);
  const replaced = (forecast.Moves ?? []).length - Moves.length;
  const parts: string[] = [];
  const on = (ids: readonly string[]) => count(new Set(ids).size, "node");
  if (Moves.length > 0) parts.push(`${count(Moves.length, "task")} ${verb(Moves, "move", "moves")} to ${on(Moves.map((m) => m.To))}`);
  if (replaced > 0) parts.push(`${count(replaced, "task")} ${replaced === 1 ? "is replaced on its node" : "are replaced on their nodes"}`);
  if (Starts.length > 0) parts.push(`${count(Starts.length, "task")} ${verb(Starts, "start", "starts")} on ${on(Starts.map((s) => s.To))}`);
  if (Stops.length > 0) parts.push(`${count(Stops.length, "task")} ${verb(Stops, "stop", "stops")}`);
  const files = Waits.filter((w) => w.NeedsFiles);
  const node = Waits.filter((w) => !w.NeedsFiles);
  if (node.length > 0) parts.push(`${count(node.length, "task")} ${verb(node, "find", "finds")} no suitable node and will wait`);
  if (files.length > 0) parts.push(`${count(files.length, "task")} will wait for the files of ${verb(files, "their", "its")} volumes`);
  const taken = Moves.filter((m) => m.FailsOver);
  if (taken.length > 0) parts.push(`${count(taken.length, "task")} ${verb(taken, "are", "is")} briefly interrupted while ${verb(taken, "their", "its")} volumes follow`);
  const left = Moves.filter((m) => m.Volumes);
  if (left.length > 0) parts.push(`${count(left.length, "task")} ${verb(left, "start", "starts")} there without the files of ${left.length === 1 ? "its" : "their"} volumes`);
  return parts.length > 0 ? `${parts.join("; ")}.` : "No task moves, starts or stops at once.";
}

function verb(list: readonly unknown[], many: string, one: string): string {
  return list.length === 1 ? one : many;
}

/** All tasks of a forecast; those without a node first, because they need attention. */
export function details(forecast: Forecast, names: Names): Line[] {
  const task = (t: { Service: string; Slot?: number }, node?: string) =>
    `${names.service(t.Service)}.${t.Slot || (node ? names.node(node) : "?")}`;
  const lines = [
    ...(forecast.Waits ?? []).map((w): Line => ({ kind: "waits", task: w.Slot ? task(w) : names.service(w.Service), detail: w.Reason || "no suitable node" })),
    ...(forecast.Moves ?? []).map((m): Line => ({
      kind: m.From === m.To ? "replaced" : "moves", task: task(m, m.From), detail: m.From === m.To ? `replaced on ${names.node(m.To)}` : `${names.node(m.From)} → ${names.node(m.To)}${m.Volumes ? `, without the files of ${m.Volumes.join(", ")}` : ""}${m.FailsOver ? ", with its volumes" : ""}`,
    })),
    ...(forecast.Starts ?? []).map((s): Line => ({ kind: "starts", task: task(s, s.To), detail: `on ${names.node(s.To)}` })),
    ...(forecast.Stops ?? []).map((s): Line => ({ kind: "stops", task: task(s, s.From), detail: `on ${names.node(s.From)}` })),
  ];
  const rank = { waits: 0, moves: 1, replaced: 2, starts: 3, stops: 4 };
  return lines.sort((a, b) => rank[a.kind] - rank[b.kind] || compare(a.task, b.task));
}
