// CPU and memory of tasks or a node in the last 24 hours. The library for charts is loaded when the first one is shown.
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { get } from "../core/api.ts";
import { again } from "../core/request.ts";
import { at } from "../actions/spec.ts";
import { inspect } from "../actions/update.ts";
import type { Node, Service } from "../core/rows.ts";
import type { Chart, Extras, History, Unit } from "./plot.ts";
import { Timeline, useMarks, useTimeline } from "./timeline.tsx";
import { FORMATS } from "./units.ts";

/** Time between two samples of the nodes is longer; more frequent requests would bring nothing new. */
const REFRESH = 30_000;

/** The load of a service, with the limit of its tasks and what has happened to it. */
export function ServiceLoad({ service }: { service: Service }) {
  const [limit, setLimit] = useState<Extras["limit"]>();
  useEffect(() => {
    const abort = new AbortController();
    // Without the limit, the chart is still useful.
    inspect(service.ID, abort.signal).then(({ Spec }) => {
      const of = (name: string) => Number(at(Spec, "TaskTemplate", "Resources", "Limits", name) ?? 0);
      setLimit({ cpu: of("NanoCPUs") / 1e9, memory: of("MemoryBytes") });
    }, () => {});
    return () => abort.abort();
  }, [service.ID, service.Version]);
  const events = useTimeline("service", service.ID, service.Name, service.Version);
  const changes = useMarks(events);
  const extras = useMemo(() => ({ ...(limit ? { limit } : {}), changes }), [limit, changes]);
  return <Load query={`service=${service.ID}`} extras={extras}><Timeline events={events} /></Load>;
}

/** The load of a node, and what has happened to it and its tasks. */
export function NodeLoad({ node }: { node: Node }) {
  const events = useTimeline("node", node.ID, node.Name, node.State);
  const changes = useMarks(events);
  const extras = useMemo(() => ({ changes }), [changes]);
  return <Load query={`node=${node.ID}`} extras={extras}><Timeline events={events} /></Load>;
}

/** `query` selects the object: `service=ID`, `task=ID` or `node=ID`. */
function Load({ query, extras, children }: { query: string; extras: Extras; children: ComponentChildren }) {
  const [history, setHistory] = useState<History>();
  const [error, setError] = useState("");
  useEffect(() => {
    const abort = new AbortController();
    const load = () =>
      get<History>(`/skep/v1/load?${query}`, abort.signal).then(
        (next) => { setHistory(next); setError(""); },
        (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)),
      );
    void load();
    const timer = setInterval(() => { if (!document.hidden) void load(); }, REFRESH);
    return () => { clearInterval(timer); abort.abort(); };
  }, [query]);
  if (error && !history) return <div class="d-page"><p class="error" role="alert">The charts are missing: {error}</p>{children}</div>;
  if (!history) return <div class="d-page" aria-busy="true" />;
  if (!history.Series.some((s) => s.Cpu?.some((v) => v !== null))) {
    return <div class="empty"><h2>No figures yet</h2><p class="soft">The nodes record the load from now on. The first figures arrive within a minute.</p></div>;
  }
  return (
    <div class="d-page d-wide">
      <Figure title="CPU" kind="cpu" history={history} extras={extras} />
      <Figure title="Memory" kind="memory" history={history} extras={extras} />
      {children}
    </div>
  );
}

export function Figure({ title, kind, history, extras }: { title: string; kind: Unit; history: History; extras: Extras }) {
  const box = useRef<HTMLDivElement>(null);
  const chart = useRef<Chart | undefined>(undefined);
  const latest = useRef({ history, extras });
  latest.current = { history, extras };
  const [error, setError] = useState("");
  useEffect(() => {
    let ended = false;
    again(() => import("./plot.ts")).then(({ plot }) => {
      if (!ended && box.current) chart.current = plot(box.current, title, kind, latest.current.history, () => latest.current.extras);
    }, () => setError("The charts could not be loaded. Reload the page."));
    return () => {
      ended = true;
      chart.current?.end();
    };
  }, [kind]);
  useEffect(() => chart.current?.set(history), [history]);
  useEffect(() => chart.current?.draw(), [extras]);
  const limit = extras.limit?.[kind];
  const note = extras.target ? `target: ${FORMATS[kind](extras.target)}${kind === "cpu" ? " of a core" : ""}` : limit ? `limit of a task: ${FORMATS[kind](limit)}` : kind === "cpu" ? "100% is one core" : "";
  return (
    <figure class="d-figure">
      <figcaption>{title}{note && <span class="soft d-plain"> · {note}</span>}</figcaption>
      {error && <p class="error" role="alert">{error}</p>}
      <div ref={box} />
    </figure>
  );
}
