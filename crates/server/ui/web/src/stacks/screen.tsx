// Stacks: groups of services that were deployed together.
import { useMemo } from "preact/hooks";
import { count, seconds } from "../core/format.ts";
import type { Service } from "../core/rows.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, SEVERITY, trouble, WORDS } from "../core/summary.ts";
import { href, param } from "../core/url.ts";
import { useApplications } from "../home/applications.tsx";
import type { Application } from "../home/model.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { List, type Column } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Stale } from "../parts/pending.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Title } from "../parts/title.tsx";
import { Services } from "../screens/services.tsx";
import { PreviewNote } from "../service/traits.tsx";
import { History, usePast } from "./deploys.tsx";
import { hasFailed, ownName } from "./history.ts";
import { Keys } from "./keys.tsx";
import { RolloutNotice, RolloutTab } from "./rollout.tsx";

const COLUMNS: Column<Application>[] = [
  { id: "state", title: "", width: "16px", cell: (s) => <Mark kind={s.kind} />, sort: (s) => SEVERITY.indexOf(s.kind) },
  { id: "name", title: "Name", width: "minmax(9rem, 1fr)", cell: (s) => <b>{s.name}</b>, sort: (s) => s.name },
  { id: "trouble", title: "State", width: "minmax(8rem, 4fr)", cell: (s) => <Trouble stack={s} /> },
  { id: "services", title: "Services", width: "5rem", drop: 1, right: true, first: -1, cell: (s) => s.services.length, sort: (s) => s.services.length },
  { id: "tasks", title: "Tasks", width: "6rem", right: true, first: -1, cell: (s) => `${s.running}/${s.target}`, sort: (s) => s.target },
  { id: "updated", title: "Last deploy", width: "8rem", first: -1, cell: (s) => <Ago time={s.deploys?.Latest?.Time} />, sort: (s) => seconds(s.deploys?.Latest?.Time) },
];

function Trouble({ stack }: { stack: Application }) {
  const services = stack.problems.flatMap((p) => p.subject.service ?? []).map((s) => `${ownName(stack.name, s.Name)}: ${trouble(store.summary(s.ID))}`);
  const hosts = stack.hosts.filter((h) => h.obstacle).map((h) => `${h.address}: ${h.obstacle}`);
  const data = stack.risks.filter((r) => r.kind !== "waiting").map((r) => `${r.name}: ${r.text}`);
  const text = [...(hasFailed(stack.deploys?.Latest ?? {}) ? ["the last deploy has failed"] : []), ...services, ...hosts, ...data].join("; ");
  return text ? <span class={stack.kind} title={text}>{text}</span> : <PreviewNote services={stack.services} />;
}

export function StacksScreen() {
  const { all, error } = useApplications();
  const rows = useMemo(() => new Map(all.filter((a) => a.isStack).map((a) => [a.name, a])), [all]);
  return (
    <>
      <Stale error={error} />
      <List
        name="stacks" rows={rows} version={0} columns={COLUMNS} sort="name" urgent={(s) => bad(s.kind)} href={(s) => href("stacks", s.name)} label={(s) => s.name}
        fields={(s) => ({ name: s.name, service: s.services.map((o) => o.Name), state: [WORDS[s.kind], bad(s.kind) ? "bad" : "ok"] })}
        small={(s) => <><span class="line1"><Mark kind={s.kind} /><b>{s.name}</b>{s.running}/{s.target}</span><span class="line2">{bad(s.kind) ? <Trouble stack={s} /> : <>{count(s.services.length, "service")} <PreviewNote services={s.services} /></>}</span></>}
        empty={<><h2>No stacks yet</h2><p>A stack is a group of services from one Compose file. To deploy one, run this next to the file:</p><Copy text="skep up" /></>}
      />
    </>
  );
}

export function StackScreen({ name }: { name: string }) {
  const stack = useApplications().all.find((a) => a.isStack && a.name === name);
  const services = useMemo(() => new Map(stack?.services.map((s) => [s.ID, s])), [stack]);
  if (!stack) {
    return <div class="empty"><h1>There is no stack {name}</h1><p class="soft">It has no services any more. <a href={href("stacks")}>All stacks</a></p></div>;
  }
  return <Details key={name} stack={stack} services={services} />;
}

function Details({ stack, services }: { stack: Application; services: ReadonlyMap<string, Service> }) {
  const name = stack.name;
  const past = usePast(name);
  const { value } = past;
  const rollout = value?.latest;
  return (
    <>
      <Title kind={stack.kind} name={name} note={<span class="d-note"><span>{count(stack.services.length, "service")} · {stack.running} of {stack.target} tasks running</span>{stack.deploys?.Current && <span>version {stack.deploys.Current.Number}</span>}<PreviewNote services={stack.services} /></span>} />
      {rollout && param("tab") !== "deploy" && <RolloutNotice rollout={rollout} />}
      <Tabs
        name={`About ${name}`}
        tabs={[
          { id: "", title: "Services", count: stack.services.length, content: () => <Services rows={services} /> },
          ...(rollout ? [{ id: "deploy", title: "Deploy", content: () => <><Stale error={past.error} /><RolloutTab stack={name} rollout={rollout} past={value} /></> }] : []),
          { id: "history", title: "History", content: () => <History stack={name} past={past} /> },
          ...(isAdmin() ? [{ id: "keys", title: "Keys", content: () => <Keys stack={name} /> }] : []),
        ]}
      />
    </>
  );
}
