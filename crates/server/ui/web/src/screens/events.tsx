// Events of all nodes and of the swarm, as `docker events` prints them. Each event links to its object.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { stream } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { nextFrame } from "../core/draw.ts";
import { moment, seconds, short, withoutId } from "../core/format.ts";
import { store } from "../core/store.ts";
import { href } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { List, type Column } from "../parts/list.tsx";

/** Response line of `GET /skep/v1/events`, or of `GET /events`, which has no node. */
interface Raw {
  Node?: string;
  /** Why the events of this node are missing. Such a line is no event. */
  Missing?: string;
  Type: string;
  Action: string;
  Actor?: { ID?: string; Attributes?: Record<string, string> };
  time?: number;
  timeNano?: number;
}

interface Event {
  id: string;
  time: number;
  type: string;
  action: string;
  node: string;
  name: string;
  link: string;
  detail: string;
  isFailure: boolean;
}

/** Events that the page keeps; about 2 MB. Older ones are dropped. */
const MAX = 5000;
/** Period before the page was opened whose events are shown, in seconds. */
const PAST = 3600;
const RETRY = 2000;

let counter = 0;

function read(raw: Raw): Event {
  const a = raw.Actor?.Attributes ?? {};
  const service = a["com.docker.swarm.service.name"];
  const name = a["com.docker.swarm.task.name"] ?? a.name ?? short(raw.Actor?.ID ?? "");
  // Names of a swarm's containers end with the ID of their task.
  const shown = service ? withoutId(name) : name;
  const detail = Object.entries(a).filter(([k]) => k !== "name" && !k.startsWith("com.docker.")).map(([k, v]) => `${k}=${v}`).join("  ");
  // Each health check ends with `exec_die`. What follows a colon can be a command.
  const isFailure = /^(oom|kill|health_status: unhealthy)$/.test(raw.Action) || (/^(exec_)?die$/.test(raw.Action) && a.exitCode !== "0");
  counter += 1;
  return { id: String(counter), time: (raw.timeNano ?? 0) / 1e9 || seconds(raw.time), type: raw.Type, action: raw.Action, node: raw.Node ?? "", name: shown, link: linkOf(raw, service ?? ""), detail, isFailure };
}

function linkOf(raw: Raw, service: string): string {
  const id = raw.Actor?.ID ?? "";
  if (service) return href("services", service);
  if (raw.Type === "service") return href("services", store.Services.get(id)?.Name ?? id);
  if (raw.Type === "node") return href("nodes", store.Nodes.get(id)?.Name ?? id);
  if (raw.Type === "network" && store.Networks.has(id)) return `${href("networks")}?q=${encodeURIComponent(store.Networks.get(id)?.Name ?? "")}`;
  if (raw.Type === "secret" || raw.Type === "config") return href(`${raw.Type}s`);
  const own = store.Nodes.get(store.swarm?.NodeID ?? "")?.Name;
  return raw.Node && raw.Node !== own ? href("nodes", raw.Node) : href("this-host");
}

const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });

const COLUMNS: Column<Event>[] = [
  { id: "time", title: "Time", width: "4.5rem", cell: (e) => <span title={moment(e.time)}>{clock.format(e.time * 1000)}</span>, sort: (e) => e.time, first: -1 },
  { id: "ago", title: "", width: "5.5rem", drop: 4, cell: (e) => <span class="faint"><Ago time={e.time} /></span> },
  { id: "type", title: "Type", width: "6rem", cell: (e) => <span class="soft">{e.type}</span>, sort: (e) => e.type },
  { id: "action", title: "Event", width: "minmax(11rem, 1fr)", cell: (e) => <span class={e.isFailure ? "failed" : undefined}>{e.action}</span>, sort: (e) => e.action },
  { id: "node", title: "Node", width: "minmax(6rem, 1fr)", drop: 3, cell: (e) => <span class="soft">{e.node}</span>, sort: (e) => e.node },
  { id: "name", title: "Object", width: "minmax(9rem, 2fr)", cell: (e) => <b>{e.name}</b>, sort: (e) => e.name },
  { id: "detail", title: "Details", width: "minmax(8rem, 4fr)", drop: 2, cell: (e) => <span class="faint one-line" title={e.detail}>{e.detail}</span> },
];

/** Follows the events of all nodes, or without a swarm those of this host, and connects again if the stream ends. */
function useEvents(paused: boolean) {
  const events = useRef(new Map<string, Event>());
  const held = useRef<Event[]>([]);
  const [state, setState] = useState({ version: 0, error: "", waiting: 0, missing: "" });
  const hold = useRef(paused);
  hold.current = paused;
  const show = () => {
    if (!hold.current) for (const event of held.current.splice(0)) events.current.set(event.id, event);
    for (const key of events.current.keys()) {
      if (events.current.size <= MAX) break;
      events.current.delete(key);
    }
    setState((old) => ({ ...old, version: old.version + 1, error: "", waiting: held.current.length }));
  };
  useEffect(() => {
    const abort = new AbortController();
    let since = Math.floor(now()) - PAST;
    let timer = 0;
    const path = store.manages ? "/skep/v1/events" : "/events";
    const take = (line: unknown) => {
      const { Node, Missing } = line as Raw;
      if (Missing) return setState((old) => ({ ...old, missing: `Events of ${Node} are missing: ${Missing}` }));
      const event = read(line as Raw);
      since = Math.max(since, Math.floor(event.time) + 1);
      held.current.push(event);
      if (held.current.length > MAX) held.current.shift();
      nextFrame(show);
    };
    const follow = async () => {
      try {
        await stream(`${path}?since=${since}`, take, abort.signal);
      } catch (error) {
        if (abort.signal.aborted) return;
        setState((old) => ({ ...old, error: error instanceof Error ? error.message : String(error) }));
      }
      timer = window.setTimeout(follow, RETRY);
    };
    void follow();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, []);
  useEffect(show, [paused]);
  return { events: events.current, ...state };
}

export function Events() {
  const [paused, setPaused] = useState(false);
  const { events, version, error, waiting, missing } = useEvents(paused);
  const tools = useMemo(() => (
    <button type="button" aria-pressed={paused} onClick={() => setPaused(!paused)}>{paused ? `Continue${waiting ? ` (${waiting} new)` : ""}` : "Pause"}</button>
  ), [paused, waiting]);
  return (
    <>
      {error && <p class="notice bad" role="alert">{error}</p>}
      {missing && <p class="notice" role="status">{missing}</p>}
      <List
        name="events" rows={events} version={version} columns={COLUMNS} sort="-time" href={(e) => e.link} label={(e) => `${e.type} ${e.name} ${e.action}`}
        fields={(e) => ({ name: e.name, node: e.node, type: e.type, action: e.action, detail: e.detail })} hint="Filter: name, node:m1, action:die" tools={tools}
        small={(e) => <><span class="line1"><b>{e.name}</b><span class="faint">{clock.format(e.time * 1000)}</span></span><span class="line2">{e.type} {e.action}{e.node && ` on ${e.node}`}</span></>}
        empty={<><h1>No events in the last hour</h1><p>They appear here as soon as something happens.</p></>}
      />
    </>
  );
}
