// State that the stream of rows does not contain. It is requested again and again while a component shows it.
import { useEffect, useState } from "preact/hooks";
import { get } from "./api.ts";
import { pageKey } from "./session.ts";
import { store } from "./store.ts";

/** After a failure, `value` is the last response. */
export interface Polled<T> {
  value?: T | undefined;
  error?: string;
}

/** Shortest and longest pause between two requests, in milliseconds. */
const MIN_PAUSE = 2_000;
const MAX_PAUSE = 30_000;
/** Lists and simulations cost the managers more in a large swarm, so the pause grows with its services and tasks. */
const PER_SERVICE = 30;
const PER_TASK = 3;

/** For responses that are not one JSON value, or that cost more or less than others. `pause` is the shortest one, in milliseconds. */
export interface Reader<T> {
  read: (path: string, signal: AbortSignal) => Promise<T>;
  pause: number;
  /** True if the cost does not depend on the size of the swarm. */
  isSmall?: boolean;
}

interface Source {
  reader: Reader<unknown>;
  state: Polled<unknown>;
  observers: Set<() => void>;
  timer: number;
  abort?: AbortController;
}

/** By path. An entry ends with its last observer. */
const sources = new Map<string, Source>();

function load(path: string, source: Source): void {
  clearTimeout(source.timer);
  source.abort?.abort();
  const { signal } = (source.abort = new AbortController());
  const wait = () => {
    const bySize = source.reader.isSmall ? 0 : Math.max(store.Services.size * PER_SERVICE, store.Tasks.size * PER_TASK);
    const pause = Math.min(MAX_PAUSE, Math.max(source.reader.pause, bySize));
    source.timer = window.setTimeout(() => (document.hidden ? wait() : load(path, source)), pause);
  };
  const show = (state: Polled<unknown>) => {
    if (signal.aborted) return;
    source.state = state;
    for (const draw of source.observers) draw();
    wait();
  };
  // The page has one notice for a lost quorum, so that its parts do not repeat the managers' long advice.
  const fail = (cause: Error) => show({ value: source.state.value, error: store.managers?.Quorum === false ? "no quorum" : String(cause.message ?? cause) });
  // A source outlives its last observer for a moment, also at the end of the session.
  if (!pageKey()) return wait();
  source.reader.read(path, signal).then((value) => show({ value }), fail);
}

/** Requests everything that is shown again, after a change. */
export function refresh(): void {
  for (const [path, source] of sources) load(path, source);
}

/** Returns the latest response to `GET path`. Components with the same path share their requests. */
export function usePolled<T>(path: string | undefined, reader: Reader<T> = { read: get, pause: MIN_PAUSE }): Polled<T> {
  const [, draw] = useState(0);
  useEffect(() => {
    if (!path) return;
    const known = sources.get(path);
    const source = known ?? { reader, state: {}, observers: new Set<() => void>(), timer: 0 };
    const observer = () => draw((n) => n + 1);
    source.observers.add(observer);
    sources.set(path, source);
    if (known) observer();
    else load(path, source);
    return () => {
      source.observers.delete(observer);
      // A list that scrolls replaces all of its rows at once. The next ones continue with this source.
      setTimeout(() => {
        if (source.observers.size > 0 || sources.get(path) !== source) return;
        clearTimeout(source.timer);
        source.abort?.abort();
        sources.delete(path);
      }, MIN_PAUSE);
    };
  }, [path]);
  return (sources.get(path ?? "")?.state ?? {}) as Polled<T>;
}
