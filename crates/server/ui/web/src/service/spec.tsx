// The spec of a service in words, with the changes since the previous one.
import { useEffect, useMemo, useState } from "preact/hooks";
import { useStore } from "../core/draw.ts";
import type { Service } from "../core/rows.ts";
import type { Inspected } from "../actions/spec.ts";
import { inspect } from "../actions/update.ts";
import { docker } from "../actions/command.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { Changes, NAMES, networkName } from "./changes.tsx";
import { differences } from "./differences.ts";
import { facts, type Fact } from "./facts.ts";

export function Spec({ service }: { service: Service }) {
  useStore("Services");
  const [found, setFound] = useState<Inspected>();
  const [error, setError] = useState("");
  useEffect(() => {
    const abort = new AbortController();
    inspect(service.ID, abort.signal).then(
      (next) => { setFound(next); setError(""); },
      (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)),
    );
    return () => abort.abort();
  }, [service.ID, service.Version]);
  const now = useMemo(() => facts(found?.Spec ?? {}, networkName), [found]);
  if (error) return <div class="d-page"><p class="error" role="alert">{error}</p></div>;
  if (!found) return <div class="d-page" aria-busy="true" />;
  return (
    <div class="d-page">
      {found.PreviousSpec && (
        <section class="d-card">
          <h2>Last change <span class="faint d-plain"><Ago time={found.UpdatedAt} /></span></h2>
          <Changes list={differences(found.PreviousSpec, found.Spec, NAMES)} none="The last update changed no setting: it only replaced the tasks." />
        </section>
      )}
      <Facts list={now} />
      <Copy text={docker("service", "inspect", "--pretty", service.Name)} />
      <details><summary>As JSON</summary><pre class="d-json">{JSON.stringify(found.Spec, null, 2)}</pre></details>
    </div>
  );
}

export function Facts({ list }: { list: readonly Fact[] }) {
  const groups = new Map<string, Fact[]>();
  for (const fact of list) groups.set(fact.group, [...(groups.get(fact.group) ?? []), fact]);
  return (
    <div class="d-facts">
      {[...groups].map(([group, of]) => (
        <section key={group}>
          <h3>{group}</h3>
          <dl>{of.map((f, i) => <div key={i}><dt>{f.name}</dt><dd>{f.value}</dd></div>)}</dl>
        </section>
      ))}
    </div>
  );
}
