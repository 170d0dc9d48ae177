// Marks for states: each kind has its own shape as well as its own colour.
import type { JSX } from "preact";
import type { Kind } from "../core/summary.ts";
import { WORDS } from "../core/summary.ts";

const SHAPES: Record<Kind, JSX.Element> = {
  running: <circle cx="8" cy="8" r="4.5" />,
  starting: <><circle cx="8" cy="8" r="3.750" class="line" /><path d="M4 8h8a4 4 0 0 1-8 0z" /></>,
  waiting: <circle cx="8" cy="8" r="3.750" class="line" />,
  failed: <path d="M8 2.500 14 13H2z" />,
  lost: <path d="M4 4l8 8M12 4l-8 8" class="line" />,
  done: <path d="M3.500 8.500l3 3 6-7" class="line" />,
  off: <path d="M4.500 8h7" class="line" />,
};

/** The mark of a state. `label` replaces the word for screen readers; an empty label hides the mark from them. */
export function Mark({ kind, label = WORDS[kind] }: { kind: Kind; label?: string }) {
  const spoken = label ? { role: "img" as const, "aria-label": label } : { "aria-hidden": true };
  return (
    <svg class={`mark ${kind}`} viewBox="0 0 16 16" width="16" height="16" {...spoken}>
      {label && <title>{label}</title>}
      {SHAPES[kind]}
    </svg>
  );
}
