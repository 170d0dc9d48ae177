// All services: condition, replicas, image, ports, usage and last update.
import { useStore } from "../core/draw.ts";
import { store } from "../core/store.ts";
import type { Service } from "../core/rows.ts";
import { bad, SEVERITY, trouble, WORDS, type Summary } from "../core/summary.ts";
import { bytes, percent } from "../core/format.ts";
import { mayChange } from "../core/session.ts";
import { go, href } from "../core/url.ts";
import { canScale, rollBack, scaleService, updateImage } from "../actions/service.tsx";
import { ListedTraits } from "../service/traits.tsx";
import { shell } from "../terminal/open.ts";
import { Ago } from "../parts/ago.tsx";
import { FirstService } from "../parts/first.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Spark } from "../parts/spark.tsx";

const COLUMNS: Column<Service>[] = [
  { id: "state", title: "", width: "16px", cell: (s) => <Mark kind={store.summary(s.ID).kind} />, sort: (s) => SEVERITY.indexOf(store.summary(s.ID).kind) },
  { id: "name", title: "Name", width: "minmax(10rem, 2.5fr)", cell: (s) => <b>{s.Name}</b>, sort: (s) => s.Name },
  { id: "replicas", title: "Replicas", width: "4.5rem", right: true, first: -1, cell: (s) => <Replicas summary={store.summary(s.ID)} />, sort: (s) => store.summary(s.ID).target },
  { id: "condition", title: "State", width: "minmax(14rem, 7fr)", cell: (s) => <Condition service={s} />, sort: (s) => trouble(store.summary(s.ID)) || "~" },
  { id: "updated", title: "Last update", width: "6rem", first: -1, drop: 2, cell: (s) => <Ago time={s.Updated} />, sort: (s) => s.Updated ?? 0 },
  { id: "image", title: "Image", width: "minmax(9rem, 2fr)", drop: 4, cell: (s) => <span class="soft">{s.Image}</span>, sort: (s) => s.Image ?? "" },
  { id: "ports", title: "Ports", width: "minmax(6rem, 1fr)", drop: 5, cell: (s) => (s.Ports ?? []).map((p) => p.replace("/tcp", "")).join(", "), sort: (s) => s.Ports?.[0] ?? "" },
  { id: "cpu", title: "CPU", width: "7.5rem", right: true, first: -1, drop: 3, cell: (s) => <Cpu id={s.ID} />, sort: (s) => store.usage(s.ID)?.[0] ?? -1 },
  { id: "memory", title: "Memory", width: "4.5rem", right: true, first: -1, drop: 3, cell: (s) => <Memory id={s.ID} />, sort: (s) => store.usage(s.ID)?.[1] ?? -1 },
];

const ACTIONS: RowAction<Service>[] = [
  { key: "s", label: "scale", run: (s) => scaleService(s), when: canScale },
  { key: "u", label: "update", run: (s) => updateImage(s) },
  { key: "r", label: "roll back", run: rollBack, when: (s) => !!s.CanRollBack },
  { key: "x", label: "shell", run: shell },
];
const VIEWS: RowAction<Service>[] = [
  { key: "l", label: "logs", run: (s) => go(`${href("services", s.Name)}?tab=logs`) },
  { key: "w", label: "why", run: (s) => go(`${href("services", s.Name)}?tab=why`) },
];

/** `rows` are all services, unless a stack shows its own. */
export function Services({ rows = store.Services }: { rows?: ReadonlyMap<string, Service> }) {
  const version = useStore("Services", "Tasks", "Load");
  return (
    <List
      name="services" rows={rows} version={version} columns={COLUMNS} sort="name" urgent={(s) => bad(store.summary(s.ID).kind)}
      href={(s) => href("services", s.Name)} label={(s) => s.Name} actions={mayChange() ? [...VIEWS, ...ACTIONS] : VIEWS}
      fields={(s) => ({ name: s.Name, stack: s.Stack ?? "", image: s.Image ?? "", port: s.Ports ?? [], state: states(store.summary(s.ID)) })}
      hint="Filter: name, state:bad, stack:shop"
      small={(s) => <Small service={s} />}
      empty={<FirstService />}
    />
  );
}

function states(s: Summary): string[] {
  return [WORDS[s.kind], bad(s.kind) ? "bad" : "ok", s.update ? "updating" : ""];
}

export function Replicas({ summary }: { summary: Summary }) {
  return <span class={summary.running < summary.target ? "strong" : undefined}>{summary.running}/{summary.target}</span>;
}

function Cpu({ id }: { id: string }) {
  const usage = store.usage(id);
  return usage ? <><Spark values={store.history.get(id) ?? []} /> <span class="figure">{percent(usage[0])}</span></> : <span class="faint">–</span>;
}

function Memory({ id }: { id: string }) {
  const usage = store.usage(id);
  return usage ? <>{bytes(usage[1])}</> : <span class="faint">–</span>;
}

/** What is wrong with a service, the progress of its update, or else its host names, schedule and backups. */
function Condition({ service }: { service: Service }) {
  const s = store.summary(service.ID);
  const reason = trouble(s);
  if (s.update) return <News service={service} />;
  return reason ? <span class={s.kind} title={reason}>{reason}</span> : <ListedTraits id={service.ID} />;
}

/** The progress of an update. */
export function News({ service }: { service: Service }) {
  const s = store.summary(service.ID);
  if (!s.update) return null;
  const word = s.update.paused ? "update paused" : s.update.back ? "rolling back" : "updating";
  return (
    <span class="news">
      <progress value={s.update.done} max={s.target || 1} aria-label={word} />
      <span class={s.update.paused ? "failed" : "starting"}>{word}, {s.update.done} of {s.target}</span>
    </span>
  );
}

function Small({ service }: { service: Service }) {
  const s = store.summary(service.ID);
  return (
    <>
      <span class="line1"><Mark kind={s.kind} /><b>{service.Name}</b><Replicas summary={s} /></span>
      <span class="line2">{s.update ? <News service={service} /> : bad(s.kind) ? <span class={s.kind}>{trouble(s)}</span> : <ListedTraits id={service.ID} fallback={service.Image} />}</span>
    </>
  );
}
