// Explains why a service or a task does not run. The managers' explanation is loaded again when a task changes.
import { useEffect, useState } from "preact/hooks";
import { get } from "../core/api.ts";
import { useStore } from "../core/draw.ts";
import { plainError, shortError } from "../core/errors.ts";
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { quote } from "../actions/command.ts";

interface PastError {
  Time: string;
  Task: string;
  Node?: string;
  Error: string;
  Count?: number;
}

interface Answer {
  Lines?: string[];
  Errors?: PastError[];
}

/** Changes often come in groups: wait for this time, in milliseconds, before loading the explanation again. */
const SETTLE = 400;

export function Why({ service }: { service: Service }) {
  useStore("Tasks", "Nodes", "Services");
  const [answer, setAnswer] = useState<Answer>();
  const [error, setError] = useState("");
  // The store replaces this object whenever a task of the service has changed.
  const summary = store.summary(service.ID);
  useEffect(() => {
    const abort = new AbortController();
    const load = () =>
      get<Answer>(`/skep/v1/why/${service.ID}`, abort.signal).then(
        (next) => { setAnswer(next); setError(""); },
        (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)),
      );
    const timer = setTimeout(load, answer ? SETTLE : 0);
    return () => { clearTimeout(timer); abort.abort(); };
  }, [summary, service.ID]);
  if (error) return <div class="d-page"><p class="error" role="alert">{error}</p></div>;
  if (!answer) return <div class="d-page" aria-busy="true" />;
  const [first = "", ...rest] = answer.Lines ?? [];
  return (
    <div class="d-page">
      <div class="d-why" role="status">
        <h2>{plainError(first.trim())}</h2>
        {rest.map((line, i) => <p key={i} class={/^\s/.test(line) ? "d-indent" : undefined}>{plainError(line.trim())}</p>)}
      </div>
      <Errors list={answer.Errors ?? []} />
      <Copy text={`skep why ${quote(service.Name)}`} />
    </div>
  );
}

/** Adds up errors that say the same. The list begins with the latest one. */
export function grouped(errors: readonly PastError[]): PastError[] {
  const found = new Map<string, PastError>();
  for (const error of errors) {
    const text = plainError(error.Error);
    const latest = found.get(text);
    found.set(text, { ...(latest ?? error), Error: text, Count: (latest?.Count ?? 0) + (error.Count ?? 1) });
  }
  return [...found.values()];
}

function Errors({ list }: { list: readonly PastError[] }) {
  if (list.length === 0) return null;
  return (
    <section>
      <h3>Latest errors</h3>
      <table class="d-table d-errors" aria-label="Latest errors">
        <thead><tr><th scope="col">When</th><th scope="col">Task</th><th scope="col">Node</th><th scope="col">Error</th></tr></thead>
        <tbody>
          {grouped(list).map((e) => (
            <tr key={e.Error}><td><Ago time={e.Time} /></td><td>{e.Task}</td><td>{e.Node}</td><td><Cause error={e} /></td></tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

/** The cause in a few words, and the whole text on request. */
function Cause({ error }: { error: PastError }) {
  const short = shortError(error.Error);
  const times = (error.Count ?? 1) > 1 && <span class="soft"> ({error.Count} times)</span>;
  if (error.Error.includes(short)) return <><span class="failed">{error.Error}</span>{times}</>;
  return <details><summary><span class="failed">{short}</span>{times}</summary>{error.Error}</details>;
}
