// Stacks: groups of services that were deployed together.
import { useMemo } from "preact/hooks";
import { useStore, useThrottled } from "../core/draw.ts";
import { count } from "../core/format.ts";
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { bad, SEVERITY, trouble, WORDS, type Kind } from "../core/summary.ts";
import { href, param } from "../core/url.ts";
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
import { ownName } from "./history.ts";
import { RolloutNotice, RolloutTab } from "./rollout.tsx";

interface Stack {
  Name: string;
  services: Service[];
  kind: Kind;
  running: number;
  target: number;
  updated: number;
}

function stacks(): Map<string, Stack> {
  const found = new Map<string, Stack>();
  for (const service of store.Services.values()) {
    if (!service.Stack) continue;
    const s = store.summary(service.ID);
    const stack = found.get(service.Stack) ?? { Name: service.Stack, services: [], kind: "off", running: 0, target: 0, updated: 0 };
    stack.services.push(service);
    // The mark of a stack is that of its worst service.
    if (SEVERITY.indexOf(s.kind) < SEVERITY.indexOf(stack.kind)) stack.kind = s.kind;
    stack.running += s.running;
    stack.target += s.target;
    stack.updated = Math.max(stack.updated, service.Updated ?? 0);
    found.set(service.Stack, stack);
  }
  return found;
}

const COLUMNS: Column<Stack>[] = [
  { id: "state", title: "", width: "16px", cell: (s) => <Mark kind={s.kind} />, sort: (s) => SEVERITY.indexOf(s.kind) },
  { id: "name", title: "Name", width: "minmax(9rem, 1fr)", cell: (s) => <b>{s.Name}</b>, sort: (s) => s.Name },
  { id: "trouble", title: "State", width: "minmax(8rem, 4fr)", cell: (s) => <Trouble stack={s} /> },
  { id: "services", title: "Services", width: "5rem", drop: 1, right: true, first: -1, cell: (s) => s.services.length, sort: (s) => s.services.length },
  { id: "tasks", title: "Tasks", width: "6rem", right: true, first: -1, cell: (s) => `${s.running}/${s.target}`, sort: (s) => s.target },
  { id: "updated", title: "Last update", width: "8rem", first: -1, cell: (s) => <Ago time={s.updated} />, sort: (s) => s.updated },
];

function Trouble({ stack }: { stack: Stack }) {
  const found = stack.services.map((s) => ({ name: ownName(stack.Name, s.Name), ...store.summary(s.ID) })).filter((s) => bad(s.kind));
  const text = found.map((s) => `${s.name}: ${trouble(s)}`).join("; ");
  return text ? <span class={stack.kind} title={text}>{text}</span> : <PreviewNote services={stack.services} />;
}

export function StacksScreen() {
  const version = useStore("Services", "Tasks");
  const rows = useThrottled(stacks, version, []);
  return (
    <List
      name="stacks" rows={rows} version={version} columns={COLUMNS} sort="name" urgent={(s) => bad(s.kind)} href={(s) => href("stacks", s.Name)} label={(s) => s.Name}
      fields={(s) => ({ name: s.Name, service: s.services.map((o) => o.Name), state: [WORDS[s.kind], bad(s.kind) ? "bad" : "ok"] })}
      small={(s) => <><span class="line1"><Mark kind={s.kind} /><b>{s.Name}</b>{s.running}/{s.target}</span><span class="line2">{bad(s.kind) ? <Trouble stack={s} /> : <>{count(s.services.length, "service")} <PreviewNote services={s.services} /></>}</span></>}
      empty={<><h2>No stacks yet</h2><p>A stack is a group of services from one Compose file. Deploy one with:</p><Copy text="skep stack deploy --compose-file compose.yml shop" /></>}
    />
  );
}

export function StackScreen({ name }: { name: string }) {
  const version = useStore("Services", "Tasks", "Load");
  const stack = useMemo(stacks, [version]).get(name);
  const services = useMemo(() => new Map(stack?.services.map((s) => [s.ID, s])), [version, name]);
  if (!stack) {
    return <div class="empty"><h1>There is no stack {name}</h1><p class="soft">It has no services any more. <a href={href("stacks")}>All stacks</a></p></div>;
  }
  return <Details key={name} stack={stack} services={services} />;
}

function Details({ stack, services }: { stack: Stack; services: ReadonlyMap<string, Service> }) {
  const name = stack.Name;
  const past = usePast(name);
  const { value } = past;
  const rollout = value?.latest;
  return (
    <>
      <Title kind={stack.kind} name={name} note={<span class="d-note"><span>{count(stack.services.length, "service")} · {stack.running} of {stack.target} tasks running</span><PreviewNote services={stack.services} /></span>} />
      {rollout && param("tab") !== "deploy" && <RolloutNotice rollout={rollout} />}
      <Tabs
        name={`About ${name}`}
        tabs={[
          { id: "", title: "Services", count: stack.services.length, content: () => <Services rows={services} /> },
          ...(rollout ? [{ id: "deploy", title: "Deploy", content: () => <><Stale error={past.error} /><RolloutTab stack={name} rollout={rollout} past={value} /></> }] : []),
          { id: "history", title: "History", content: () => <History stack={name} past={past} /> },
        ]}
      />
    </>
  );
}
