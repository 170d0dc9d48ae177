// What the palette offers for a text: objects by name, and commands typed as words, such as `scale web 9`. Pure functions.
import { compare } from "../core/filter.ts";

/** A name that can be found. `kind` decides which commands fit. */
export interface Target {
  kind: "service" | "node" | "stack" | "network" | "screen";
  id: string;
  name: string;
  /** Shown beside the name, for example `7/7`. */
  note?: string;
  /** For services: present number of replicas. Absent if the service cannot be scaled. */
  replicas?: number | undefined;
}

export type Verb = "open" | "logs" | "why" | "shell" | "scale" | "update" | "restart" | "rollback" | "remove" | "drain" | "pause" | "activate";

export interface Offer {
  verb: Verb;
  target: Target;
  /** Number of replicas, image, or further services for `logs`. */
  value?: string;
  label: string;
}

interface Command {
  verb: Verb;
  words: readonly string[];
  kind: Target["kind"];
  /** Needs the right to change things. */
  changes: boolean;
  label: (name: string, value: string) => string;
  /** Reads the words after the name. `undefined` means that the command does not fit. */
  value?: (rest: readonly string[]) => string | undefined;
}

const none = (rest: readonly string[]) => (rest.length === 0 ? "" : undefined);

const COMMANDS: readonly Command[] = [
  { verb: "scale", words: ["scale"], kind: "service", changes: true, label: (n, v) => (v ? `Scale ${n} to ${v}` : `Scale ${n}…`), value: (r) => (r.length === 0 ? "" : r.length === 1 && /^\d{1,6}$/.test(r[0] ?? "") ? r[0] : undefined) },
  { verb: "logs", words: ["logs", "log"], kind: "service", changes: false, label: (n) => `Logs of ${n}` },
  { verb: "why", words: ["why", "explain"], kind: "service", changes: false, label: (n) => `Why ${n} is in its present state` },
  { verb: "shell", words: ["shell", "exec", "sh"], kind: "service", changes: true, label: (n) => `Shell in ${n}` },
  { verb: "update", words: ["update", "image"], kind: "service", changes: true, label: (n, v) => (v ? `Update ${n} to ${v}…` : `Update the image of ${n}…`), value: (r) => (r.length <= 1 ? (r[0] ?? "") : undefined) },
  { verb: "restart", words: ["restart"], kind: "service", changes: true, label: (n) => `Restart ${n}…` },
  { verb: "rollback", words: ["rollback", "revert"], kind: "service", changes: true, label: (n) => `Roll back ${n}…` },
  { verb: "remove", words: ["remove", "rm", "delete"], kind: "service", changes: true, label: (n) => `Remove ${n}…` },
  { verb: "drain", words: ["drain"], kind: "node", changes: true, label: (n) => `Drain ${n}…` },
  { verb: "pause", words: ["pause"], kind: "node", changes: true, label: (n) => `Pause ${n}…` },
  { verb: "activate", words: ["activate", "active", "resume"], kind: "node", changes: true, label: (n) => `Activate ${n}…` },
];

/** More rows do not fit, and the next letter narrows the list. */
const MAX = 12;
/** Commands that are offered for the best match while no command is typed. */
const SHORT: readonly Verb[] = ["logs", "scale", "why", "shell", "drain"];

/** How well a name fits: higher is better, 0 means that it does not. The part after the stack's name counts as a beginning. */
export function score(name: string, text: string): number {
  if (!text) return 1;
  const lower = name.toLowerCase();
  const own = lower.slice(lower.indexOf("_") + 1);
  if (lower === text || own === text) return 6;
  if (own.startsWith(text)) return 5;
  if (lower.startsWith(text)) return 4;
  if (lower.includes(text)) return 3;
  let at = -1;
  for (const letter of text) {
    at = lower.indexOf(letter, at + 1);
    if (at < 0) return 0;
  }
  return 1;
}

function best(targets: readonly Target[], text: string): Target[] {
  return targets
    .map((t) => ({ t, s: score(t.name, text) }))
    .filter(({ s }) => s > 0)
    .sort((a, b) => b.s - a.s || compare(a.t.name, b.t.name))
    .slice(0, MAX)
    .map(({ t }) => t);
}

function offers(command: Command, targets: readonly Target[], words: readonly string[], may: boolean): Offer[] {
  if (command.changes && !may) return [];
  const [name = "", ...rest] = words;
  const value = (command.value ?? none)(rest);
  if (value === undefined) return [];
  return best(targets.filter((t) => t.kind === command.kind), name.toLowerCase())
    .filter((t) => command.verb !== "scale" || t.replicas !== undefined)
    .map((target) => {
      const arrow = command.verb === "scale" && value ? `Scale ${target.name} ${target.replicas} → ${value}` : command.label(target.name, value);
      return { verb: command.verb, target, label: arrow, ...(value ? { value } : {}) };
    });
}

/** Offers for a text, best first. `may` is false for viewers, who get no commands that change things. */
export function find(text: string, targets: readonly Target[], may: boolean): Offer[] {
  // People also type the words of the command line.
  const words = text.trim().replace(/^(?:docker|skep)\s+/i, "").replace(/^(?:service|node)\s+/i, "").replace(/^roll back\b/i, "rollback").split(/[\s=]+/).filter(Boolean);
  const [first = ""] = words;
  const word = first.toLowerCase();
  const typed = COMMANDS.filter((c) => c.words.includes(word)).flatMap((c) => offers(c, targets, words.slice(1), may));
  // `web logs` is as clear as `logs web`.
  const last = words.at(-1)?.toLowerCase() ?? "";
  const turned = words.length === 2 ? COMMANDS.filter((c) => c.words.includes(last)).flatMap((c) => offers(c, targets, [first], may)) : [];
  const found = best(targets, words.join(" ").toLowerCase()).map((target): Offer => ({ verb: "open", target, label: target.name }));
  const top = word ? found[0]?.target : undefined;
  const more = top ? COMMANDS.filter((c) => SHORT.includes(c.verb) && c.kind === top.kind).flatMap((c) => offers(c, [top], [top.name], may)) : [];
  // The first object, what can be done with it, then the others.
  const objects = [...found.slice(0, 1), ...more, ...found.slice(1)];
  return [...typed, ...turned, ...objects].slice(0, MAX);
}
