// Colours of running tasks on the map: by service, stack, usage or age. Pure functions of the store.
import { now } from "../core/clock.ts";
import type { Task } from "../core/rows.ts";
import type { Store } from "../core/store.ts";

export const COLOURINGS = [
  { id: "", title: "state" },
  { id: "service", title: "service" },
  { id: "stack", title: "stack" },
  { id: "cpu", title: "CPU" },
  { id: "memory", title: "memory" },
  { id: "age", title: "age" },
] as const;

/** A hue from a text. Neighbours in the alphabet get distant hues. */
function hue(text: string): number {
  let hash = 0;
  for (let i = 0; i < text.length; i += 1) hash = (hash * 31 + text.charCodeAt(i)) >>> 0;
  return (hash * 137.508) % 360;
}

/** One hue from pale to strong, which works on light and dark screens. */
function scale(share: number): string {
  return `hsl(28 92% 50% / ${(0.12 + 0.88 * Math.max(0, Math.min(1, share))).toFixed(2)})`;
}

/** Returns the colour of a running task, or `undefined` for that of its state. */
export function colouring(store: Store, by: string, dark: boolean): ((task: Task) => string) | undefined {
  const named = (name: string) => (name ? `hsl(${hue(name)} ${dark ? "45% 58%" : "48% 52%"})` : dark ? "#66635c" : "#a7a298");
  if (by === "service") return (t) => named(store.Services.get(t.Service ?? "")?.Name ?? "");
  if (by === "stack") return (t) => named(store.Services.get(t.Service ?? "")?.Stack ?? "");
  // One busy core and 1 GiB are strong colours; the root separates small values.
  if (by === "cpu") return (t) => scale(Math.sqrt(store.taskLoad.get(t.ID)?.[0] ?? 0));
  if (by === "memory") return (t) => scale(Math.sqrt((store.taskLoad.get(t.ID)?.[1] ?? 0) / 2 ** 30));
  // New tasks are strong: after a deploy they stand out. A day is pale.
  if (by === "age") return (t) => scale(1 - Math.log1p(Math.max(0, now() - (t.Since ?? 0))) / Math.log1p(86_400));
  return undefined;
}
