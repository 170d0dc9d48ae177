// Shows in a confirmation what the managers would do. They compute it on a copy of their tables and write nothing.
import { useEffect, useState } from "preact/hooks";
import { call } from "../core/api.ts";
import { store } from "../core/store.ts";
import { Mark } from "../parts/mark.tsx";
import type { Kind } from "../core/summary.ts";
import { details, summary, type Forecast, type Line } from "./forecast.ts";

/** Pause after the last key before the managers are asked, in milliseconds. */
const TYPING = 200;
/** Rows that a confirmation shows; the remaining ones are counted. */
const MAX_LINES = 100;

const KINDS: Record<Line["kind"], Kind> = { waits: "waiting", moves: "starting", replaced: "starting", starts: "running", stops: "off" };

const names = {
  service: (id: string) => store.Services.get(id)?.Name ?? id,
  node: (id: string) => store.Nodes.get(id)?.Name ?? (id.slice(0, 12) || "no node"),
};

/** The forecast for a request. Nothing is shown for `undefined`, for example while a number is incomplete. */
export function Preview({ request }: { request: object | undefined }) {
  const [state, setState] = useState<{ forecast?: Forecast; error?: string; for?: string }>({});
  const key = request && JSON.stringify(request);
  useEffect(() => {
    if (!key) return setState({});
    const abort = new AbortController();
    const timer = setTimeout(() => {
      call<Forecast>("POST", "/skep/v1/forecast", JSON.parse(key), abort.signal).then(
        (forecast) => setState({ forecast, for: key }),
        (error) => abort.signal.aborted || setState({ error: explain(error), for: key }),
      );
    }, state.for ? TYPING : 0);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [key]);
  if (!key) return null;
  if (state.error) return <p class="d-forecast faint">{state.error}</p>;
  if (!state.forecast) return <p class="d-forecast faint" aria-busy="true">Computing what will happen…</p>;
  return <Effects forecast={state.forecast} isOld={state.for !== key} />;
}

export function Effects({ forecast, isOld }: { forecast: Forecast; isOld?: boolean }) {
  const lines = details(forecast, names);
  return (
    <div class={isOld ? "d-forecast d-old" : "d-forecast"} role="status">
      <p>{summary(forecast)}</p>
      {lines.length > 0 && (
        <ul tabIndex={0} aria-label="Tasks">
          {lines.slice(0, MAX_LINES).map((l, i) => (
            <li key={i}><Mark kind={KINDS[l.kind]} label={l.kind} /> <b>{l.task}</b> <span class={l.kind === "waits" ? "waiting" : "soft"}>{l.detail}</span></li>
          ))}
          {lines.length > MAX_LINES && <li class="faint">and {lines.length - MAX_LINES} more</li>}
        </ul>
      )}
    </div>
  );
}

function explain(error: unknown): string {
  return `No forecast: ${error instanceof Error ? error.message : error}`;
}
