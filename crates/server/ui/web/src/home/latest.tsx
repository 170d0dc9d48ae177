// The latest changes, from the timeline of the managers.
import { useMemo } from "preact/hooks";
import { stream } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { latest, timeOf, type LatestChange, type SwarmEvent } from "../core/events.ts";
import { usePolled, type Reader } from "../core/polled.ts";
import { store } from "../core/store.ts";
import { href } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { Mark } from "../parts/mark.tsx";

/** Older changes are on the screens of their objects. */
const MAX_LINES = 12;
/** The managers keep this many events. */
const MAX_EVENTS = 2_000;
/** Seconds that each request repeats: an event can be committed some time after its timestamp. */
const OVERLAP = 60;

/** Requests the whole timeline once, and then only its end. A stream would keep one of the browser's six connections. */
function timeline(): Reader<SwarmEvent[]> {
  let known: SwarmEvent[] = [];
  let since = 1;
  const read = async (path: string, signal: AbortSignal) => {
    const until = now();
    const events = known.filter((event) => timeOf(event) < since);
    await stream(`${path}?since=${since}&until=${until.toFixed(3)}`, (event) => events.push(event as SwarmEvent), signal);
    known = events.slice(-MAX_EVENTS);
    since = Math.floor(until - OVERLAP);
    return known;
  };
  return { read, pause: 2_000, isSmall: true };
}

export function Latest() {
  const { value, error } = usePolled("/skep/v1/timeline", useMemo(timeline, []));
  const stacks = useMemo(() => new Map([...store.Services.values()].map((s) => [s.Name, s.Stack ?? ""])), [value]);
  const found = useMemo(() => latest(value ?? [], (service) => stacks.get(service), now(), MAX_LINES), [stacks]);
  if (found.length === 0 && !error) return null;
  const exists = ({ type, name }: LatestChange) =>
    type === "service" ? stacks.has(name) : type === "stack" ? [...stacks.values()].includes(name) : [...store.Nodes.values()].some((n) => n.Name === name);
  return (
    <section class="latest" aria-label="Latest changes">
      <h2>Latest changes</h2>
      {error && <p class="error" role="alert">This may be out of date: {error}</p>}
      <ul>
        {found.map((change, i) => (
          <li key={i}>
            <Mark kind={change.kind} label="" />
            <Ago time={change.time} />
            <span class="sentence">
              {exists(change) ? <a href={href(`${change.type}s`, change.name)}><b>{change.name}</b></a> : <b>{change.name}</b>}
              {change.text.startsWith("is ") ? " " : ": "}{change.text} {change.client && <span class="faint">· by {change.client}</span>}
            </span>
          </li>
        ))}
      </ul>
    </section>
  );
}
