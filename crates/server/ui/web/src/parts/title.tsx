// Heading of an object's page: state, name, a short note, and buttons on the right.
import type { ComponentChildren } from "preact";
import type { Kind } from "../core/summary.ts";
import { Mark } from "./mark.tsx";

interface Props {
  kind: Kind;
  /** Word for the mark, if not that of its kind. */
  state?: string;
  name: string;
  note?: ComponentChildren;
  children?: ComponentChildren;
}

export function Title({ kind, state, name, note, children }: Props) {
  return (
    <div class="title">
      <Mark kind={kind} {...(state ? { label: state } : {})} />
      <h1>{name}</h1>
      {note && <span class="soft note">{note}</span>}
      <span class="space" />
      {children}
    </div>
  );
}

/** Names and values in columns. Empty values are left out. */
export function Facts({ facts }: { facts: readonly [string, ComponentChildren][] }) {
  return (
    <dl class="facts">
      {facts.filter(([, value]) => value || value === 0).map(([name, value]) => (
        <div key={name}><dt>{name}</dt><dd>{value}</dd></div>
      ))}
    </dl>
  );
}
