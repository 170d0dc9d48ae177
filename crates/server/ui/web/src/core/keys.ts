// Keyboard shortcuts. Components register theirs while they are mounted; `?` lists them all.
import { useEffect, useRef } from "preact/hooks";

export interface Key {
  /** As in `KeyboardEvent.key`; two keys in a row as `g s`; with control or command as `mod+k`. */
  key: string;
  /** Text for the list of keys. Keys without a text are not listed. */
  label?: string;
  run: (event: KeyboardEvent) => void;
}

export interface Group {
  title: string;
  keys: () => Key[];
}

const groups: Group[] = [];
/** Time in which the second key of a pair must follow, in milliseconds. */
const PAIR = 1200;
let first = { key: "", at: 0 };

/** Keys that work at present, newest group last. */
export function activeKeys(): Group[] {
  return groups;
}

/** Registers keys for as long as the component is mounted. The latest registration of a key wins. */
export function useKeys(title: string, keys: Key[]): void {
  const holder = useHolder(keys);
  useEffect(() => {
    const group = { title, keys: () => holder.current };
    groups.push(group);
    return () => void groups.splice(groups.indexOf(group), 1);
  }, [title]);
}

function useHolder<T>(value: T): { current: T } {
  const ref = useRef(value);
  ref.current = value;
  return ref;
}

function typing(event: KeyboardEvent): boolean {
  const target = event.target as HTMLElement;
  return target.isContentEditable || /^(INPUT|TEXTAREA|SELECT)$/.test(target.tagName);
}

function find(name: string): Key | undefined {
  for (let i = groups.length - 1; i >= 0; i -= 1) {
    const key = groups[i]?.keys().find((k) => k.key === name);
    if (key) return key;
  }
  return undefined;
}

/** Starts to listen for keys. */
export function listen(): void {
  document.addEventListener("keydown", (event) => {
    const mod = event.ctrlKey || event.metaKey;
    if (event.defaultPrevented || event.altKey || event.isComposing) return;
    // Dialogs have the keyboard for themselves; the browser closes them with Escape.
    if (document.querySelector("dialog[open]")) return;
    if (!mod && typing(event)) return;
    // Enter and Space belong to a focused link or button.
    if (/^(Enter| )$/.test(event.key) && (event.target as Element).closest("a,button,summary")) return;
    const now = Date.now();
    const pair = now - first.at < PAIR ? find(`${first.key} ${event.key}`) : undefined;
    const key = pair ?? find(mod ? `mod+${event.key.toLowerCase()}` : event.key);
    first = { key: pair || mod ? "" : event.key, at: now };
    if (!key) return;
    event.preventDefault();
    key.run(event);
  });
}
