// History of a stack: its deploys, the differences between any two of them, and the way back.
import { useEffect, useMemo, useState } from "preact/hooks";
import { ApiError, get } from "../core/api.ts";
import { useStore } from "../core/draw.ts";
import { usePolled, type Polled, type Reader } from "../core/polled.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { param, setParams } from "../core/url.ts";
import type { Inspected } from "../actions/spec.ts";
import { Ago } from "../parts/ago.tsx";
import { Pending, Stale } from "../parts/pending.tsx";
import { Changes, NAMES } from "../service/changes.tsx";
import { goBack } from "./back.tsx";
import { compareStates, describe, hasFailed, moment, ownName, stateAt, type Deploy, type Difference, type State } from "./history.ts";
import type { Rollout } from "./steps.ts";

const WORDS: Record<Difference["kind"], string> = { created: "new", removed: "removed", updated: "", unknown: "its settings at that time are no longer known" };

/** Present specs of a stack's services. */
export async function present(stack: string, signal?: AbortSignal): Promise<Map<string, Inspected>> {
  const filters = JSON.stringify({ label: [`com.docker.stack.namespace=${stack}`] });
  const services = await get<(Inspected & { Spec: { Name: string } })[]>(`/services?filters=${encodeURIComponent(filters)}`, signal);
  return new Map(services.map((s) => [s.Spec.Name, s]));
}

export function specs(services: ReadonlyMap<string, Inspected>): State {
  return new Map([...services].map(([name, s]) => [name, s.Spec]));
}

/** The deploys of a stack, newest first, its present specs, and the latest deploy that the managers have carried out. */
export interface Past {
  history: Deploy[];
  now: State;
  latest: Rollout | undefined;
}

export const deployPath = (stack: string) => `/skep/v1/stacks/${encodeURIComponent(stack)}/deploy`;

function ifMissing<T>(fallback: T) {
  return (cause: unknown) => {
    if (cause instanceof ApiError && cause.status === 404) return fallback;
    throw cause;
  };
}

/** A deploy is small, and its steps follow each other within seconds. */
const ROLLOUT: Reader<Rollout | undefined> = { read: (path, signal) => get<Rollout>(path, signal).catch(ifMissing(undefined)), pause: 1_000, isSmall: true };

export function usePast(stack: string): Polled<Past> {
  useStore("Services");
  const [loaded, setLoaded] = useState<{ history: Deploy[]; now: State }>();
  const [error, setError] = useState("");
  const latest = usePolled(loaded?.history.some((d) => d.State) ? deployPath(stack) : undefined, ROLLOUT);
  const versions = [...store.Services.values()].filter((s) => s.Stack === stack).reduce((sum, s) => sum + (s.Version ?? 0), 0);
  useEffect(() => {
    const abort = new AbortController();
    // Nothing is known about services that have not changed since an upgrade from an older release.
    const history = get<Deploy[]>(`/skep/v1/stacks/${encodeURIComponent(stack)}/history`, abort.signal).catch(ifMissing([]));
    Promise.all([history, present(stack, abort.signal)]).then(
      ([history, now]) => { setLoaded({ history, now: specs(now) }); setError(""); },
      (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)),
    );
    return () => abort.abort();
  }, [stack, versions, latest.value?.ID, latest.value?.State]);
  return { value: loaded && { ...loaded, latest: latest.value }, error: error || (latest.error ?? "") };
}

export function History({ stack, past: { value, error } }: { stack: string; past: Polled<Past> }) {
  if (!value) return <Pending error={error} />;
  if (value.history.length === 0) return <div class="empty"><h2>No deploys are known</h2><p class="soft">The next one will appear here.</p></div>;
  return <><Stale error={error} /><Deploys stack={stack} history={value.history} now={value.now} /></>;
}

function Deploys({ stack, history, now }: { stack: string; history: Deploy[]; now: State }) {
  const chosen = history.find((d) => d.ID === param("deploy")) ?? history[0];
  const position = chosen ? history.indexOf(chosen) : 0;
  // Without a choice, a deploy is compared with the one before it: this shows what it has changed.
  const other = param("with") || history[position + 1]?.ID || "";
  const differences = useMemo(() => {
    if (!chosen) return [];
    const own = stateAt(history, chosen.ID, now, true);
    if (other === "now") return compareStates(own, now, NAMES);
    const base = other ? stateAt(history, other, now) : new Map();
    // From the older to the newer one, in whichever order they were chosen.
    return history.findIndex((d) => d.ID === other) < position && other ? compareStates(own, base, NAMES) : compareStates(base, own, NAMES);
  }, [history, now, chosen, other]);
  if (!chosen) return null;
  return (
    <div class="d-history">
      <ol aria-label="Deploys">
        {history.map((d, i) => (
          <li key={d.ID}>
            <button type="button" aria-pressed={d === chosen} onClick={() => setParams({ deploy: d.ID, with: "" })}>
              <span class="soft">{d.Number && `version ${d.Number} · `}<Ago time={d.Time} />{d.Author && ` by ${d.Author}`}{i === 0 && " · latest"}{hasFailed(d) && <> · <span class="failed">failed</span></>}</span>
              <span>{describe(stack, history, d).slice(0, 6).join(", ")}</span>
              {d.Commit && <span class="faint">commit {d.Commit}</span>}
            </button>
          </li>
        ))}
      </ol>
      <section aria-label="Differences">
        <div class="d-compare">
          <label>Compared with{" "}
            <select value={other} onChange={(e) => setParams({ deploy: chosen.ID, with: e.currentTarget.value })}>
              <option value="now">the present state</option>
              {history.filter((d) => d !== chosen).map((d) => <option key={d.ID} value={d.ID}>{moment(d.Time)}</option>)}
              {position === history.length - 1 && <option value="">nothing</option>}
            </select>
          </label>
          <span class="space" />
          {mayChange() && <button type="button" disabled={hasFailed(chosen)} onClick={() => void goBack(stack, chosen, history)}>Return to this deploy…</button>}
        </div>
        <Differences stack={stack} list={differences} />
      </section>
    </div>
  );
}

export function Differences({ stack, list }: { stack: string; list: readonly Difference[] }) {
  if (list.length === 0) return <p class="soft">There are no differences.</p>;
  return (
    <>
      {list.map((d) => (
        <section key={d.name} class="d-card">
          <h3>{ownName(stack, d.name)} <span class="soft d-plain">{WORDS[d.kind]}</span></h3>
          {d.changes.length > 0 && <Changes list={d.changes} none="" />}
        </section>
      ))}
    </>
  );
}
