// Deploys of a stack: the state after each of them, and the differences between two states. Pure functions.
import { count, moment as exact, seconds } from "../core/format.ts";
import type { Json } from "../actions/spec.ts";
import { image, shortImage } from "../actions/spec.ts";
import { differences, type Change, type Names } from "../service/differences.ts";

/** An entry of `GET /skep/v1/stacks/NAME/history`, which lists the newest first. */
export interface Deploy {
  Time: string;
  ID: string;
  Number?: number;
  Author?: string;
  Commit?: string;
  /** Empty unless the managers have carried it out. */
  State?: string;
  /** `Reverted` marks a spec that was tried and taken back, and `Inherited` one from a deploy that is no longer listed. */
  Services: { ID: string; Name: string; Change: "created" | "updated" | "removed"; Spec: Json; Reverted?: boolean; Inherited?: boolean }[];
}

/** Specs of a stack's services by name. `undefined` means that the spec of that time is no longer known. */
export type State = ReadonlyMap<string, Json | undefined>;

export interface Difference {
  name: string;
  kind: "created" | "removed" | "updated" | "unknown";
  changes: Change[];
}

/** The state after a deploy, or the one that it has `tried`. `now` is the present state, for services that no entry mentions. */
export function stateAt(history: readonly Deploy[], id: string, now: State, tried = false): State {
  const state = new Map<string, Json | undefined>();
  const position = history.findIndex((d) => d.ID === id);
  const older = history.slice(position);
  const names = new Set([...now.keys(), ...history.flatMap((d) => d.Services.map((s) => s.Name))]);
  for (const name of names) {
    const before = older.map((d) => d.Services.find((s) => s.Name === name && (!s.Reverted || (tried && d.ID === id)))).find(Boolean);
    if (before) {
      if (before.Change !== "removed") state.set(name, before.Spec);
      continue;
    }
    // The first entry tells whether the service existed at that time.
    const later = history.toReversed().map((d) => d.Services.find((s) => s.Name === name)).find(Boolean);
    if (!later) state.set(name, now.get(name));
    else if (later.Change !== "created") state.set(name, undefined);
  }
  return state;
}

/** What changes from one state to another, by service. */
export function compareStates(old: State, next: State, names?: Names): Difference[] {
  const out: Difference[] = [];
  for (const name of [...new Set([...old.keys(), ...next.keys()])].sort()) {
    const [a, b] = [old.get(name), next.get(name)];
    const both = old.has(name) && next.has(name);
    if (!old.has(name)) out.push({ name, kind: b ? "created" : "unknown", changes: b ? differences(undefined, b, names) : [] });
    else if (!next.has(name)) out.push({ name, kind: "removed", changes: [] });
    else if (both && a && b) {
      const found = differences(a, b, names);
      if (found.length > 0) out.push({ name, kind: "updated", changes: found });
    } else if (both && a !== b) out.push({ name, kind: "unknown", changes: [] });
  }
  return out;
}

/** A name without that of its stack: `web` for `shop_web`. */
export function ownName(stack: string, name: string): string {
  return name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
}

function tag(spec: Json): string {
  const name = shortImage(image(spec));
  return name.slice(name.lastIndexOf("/") + 1).split(":")[1] ?? "latest";
}

/** A deploy in a few words: `web 2.3 → 2.4`, `+ pay`, `− legacy`. */
export function describe(stack: string, history: readonly Deploy[], deploy: Deploy): string[] {
  const older = history.slice(history.indexOf(deploy) + 1);
  return deploy.Services.filter((s) => !s.Inherited).map((s) => {
    const name = ownName(stack, s.Name);
    if (s.Change === "created") return `+ ${name}`;
    if (s.Change === "removed") return `− ${name}`;
    const before = older.map((d) => d.Services.find((o) => o.Name === s.Name && !o.Reverted)).find(Boolean)?.Spec;
    if (!before) return name;
    if (image(before) !== image(s.Spec) && tag(before) !== tag(s.Spec)) return `${name} ${tag(before)} → ${tag(s.Spec)}`;
    const found = differences(before, s.Spec);
    const [only] = found;
    if (!only) return `${name} restarted`;
    if (found.length > 1) return `${name}: ${count(found.length, "setting")}`;
    return only.name === "deploy.replicas" ? `${name} ${only.old} → ${only.new} replicas` : `${name}: ${only.name}`;
  });
}

/** Date and time of a deploy. */
export function moment(time: string): string {
  return exact(seconds(time));
}

export const hasFailed = (deploy: { State?: string }) => deploy.State === "failed" || deploy.State === "reverting";
