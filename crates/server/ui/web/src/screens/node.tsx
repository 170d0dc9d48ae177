// One node: usage compared with reservations, labels, and its tasks.
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { useStore } from "../core/draw.ts";
import { plainError, shortError } from "../core/errors.ts";
import { bytes, percent } from "../core/format.ts";
import type { Node, Task } from "../core/rows.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, ended, kindOf, SEVERITY, sinceOf, taskName, wanted, WORDS } from "../core/summary.ts";
import { href, param, setParams } from "../core/url.ts";
import { removeNode, setAvailability, TEXTS } from "../actions/node.tsx";
import { NodeLoad } from "../charts/load.tsx";
import { Ago } from "../parts/ago.tsx";
import { List, type Column } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Meter } from "../parts/meter.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Facts, Title } from "../parts/title.tsx";
import { NodeNotice } from "./node-notice.tsx";
import { nodeKind, nodeWord } from "./nodes.tsx";

const serviceOf = (t: Task) => store.Services.get(t.Service ?? "");
const nodeOf = (t: Task) => store.Nodes.get(t.Node ?? "");
const name = (t: Task) => taskName(t, serviceOf(t), nodeOf(t));
const kind = (t: Task) => (wanted(t) || ended(t) || nodeOf(t)?.State === "down" ? kindOf(t, nodeOf(t)) : "off");
const since = (t: Task) => sinceOf(t, nodeOf(t));
const word = (t: Task) => (!wanted(t) && !ended(t) && nodeOf(t)?.State === "ready" ? "stopping" : WORDS[kind(t)]);

const COLUMNS: Column<Task>[] = [
  { id: "state", title: "", width: "16px", cell: (t) => <Mark kind={kind(t)} label="" />, sort: (t) => SEVERITY.indexOf(kind(t)) },
  { id: "name", title: "Task", width: "minmax(9rem, 2fr)", cell: (t) => <b>{name(t)}</b>, sort: name },
  { id: "status", title: "State", width: "minmax(8rem, 3fr)", cell: (t) => <span title={t.Err && plainError(t.Err)}>{word(t)} <span class="faint"><Ago time={since(t)} ago={false} /></span> {t.Err && <span class={kind(t)}>{shortError(t.Err)}</span>}</span>, sort: word },
  { id: "image", title: "Image", width: "minmax(8rem, 2fr)", drop: 2, cell: (t) => <span class="soft">{t.Image ?? serviceOf(t)?.Image}</span>, sort: (t) => t.Image ?? serviceOf(t)?.Image ?? "" },
  { id: "cpu", title: "CPU", width: "5rem", right: true, first: -1, cell: (t) => figure(t, 0), sort: (t) => store.taskLoad.get(t.ID)?.[0] ?? -1 },
  { id: "memory", title: "Memory", width: "6rem", right: true, first: -1, cell: (t) => figure(t, 1), sort: (t) => store.taskLoad.get(t.ID)?.[1] ?? -1 },
];

function figure(task: Task, index: 0 | 1) {
  const load = store.taskLoad.get(task.ID);
  return load ? (index === 0 ? percent(load[0]) : bytes(load[1])) : <span class="faint">–</span>;
}

export function NodeScreen({ path: [key = ""] }: { path: string[] }) {
  const version = useStore("Nodes", "Tasks", "Services", "Load");
  const node = store.Nodes.get(key) ?? [...store.Nodes.values()].find((n) => n.Name === key);
  const showOld = param("old") === "1";
  const { rows, olds } = useMemo(() => shown(node?.ID ?? "", showOld), [version, node?.ID, showOld]);
  const toggle = olds > 0 && <button type="button" aria-pressed={showOld} onClick={() => setParams({ old: showOld ? "" : "1" })}>{showOld ? "Hide" : "Show"} {olds} old</button>;
  if (!node) {
    return <div class="empty"><h1>There is no node {key}</h1><p>It may have left the swarm. <a href={href("nodes")}>All nodes</a></p></div>;
  }
  return (
    <>
      <Title kind={nodeKind(node)} state={nodeWord(node)} name={node.Name} note={<Note node={node} />}>{mayChange() && <Buttons node={node} />}</Title>
      <Overview node={node} />
      <NodeNotice node={node} />
      <Tabs
        name={`About ${node.Name}`}
        tabs={[
          { id: "tasks", title: "Tasks", count: rows.size, content: () => <Tasks rows={rows} version={version} tools={toggle} /> },
          { id: "charts", title: "Charts", content: () => <NodeLoad node={node} /> },
        ]}
      />
    </>
  );
}

function Tasks({ rows, version, tools }: { rows: ReadonlyMap<string, Task>; version: number; tools: ComponentChildren }) {
  return (
    <List
      name="tasks" rows={rows} version={version} columns={COLUMNS} sort="name" urgent={(t) => bad(kind(t))}
      hint="Filter: name, state:failed, stack:shop" tools={tools}
      href={(t) => `${href("services", serviceOf(t)?.Name ?? "")}?task=${t.ID}`} label={name}
      fields={(t) => ({ name: name(t), state: word(t), image: t.Image ?? serviceOf(t)?.Image ?? "", stack: serviceOf(t)?.Stack ?? "" })}
      small={(t) => <><span class="line1"><Mark kind={kind(t)} label="" /><b>{name(t)}</b>{figure(t, 0)}</span><span class="line2">{word(t)} <Ago time={since(t)} ago={false} /> {t.Err && <span class={kind(t)}>{shortError(t.Err)}</span>}</span></>}
      empty={<><p class="soft">No tasks run on this node.</p>{tools}</>}
    />
  );
}

/** The tasks of a node. Those that have ended are hidden until asked for; those that were stopped on purpose are of no interest. */
function shown(node: string, withOld: boolean): { rows: Map<string, Task>; olds: number } {
  const all = [...store.tasksOn(node)].filter(([, t]) => t.State !== "shutdown");
  const present = all.filter(([, t]) => !ended(t));
  return { rows: new Map(withOld ? all : present), olds: all.length - present.length };
}

function Note({ node }: { node: Node }) {
  const role = node.Leader ? "leader" : (node.Role ?? "worker");
  // A short time shows that the node was down a moment ago.
  if (node.State === "ready") return <>{role} · {nodeWord(node)} · up for <Ago time={node.Since} ago={false} /></>;
  return <>{role} · <span class="failed">{node.State} for <Ago time={node.Since} ago={false} /></span>{node.Message && `: ${node.Message}`}</>;
}

function Buttons({ node }: { node: Node }) {
  const others = (["active", "pause", "drain"] as const).filter((a) => a !== node.Availability);
  return (
    <span class="buttons d-below">
      {others.map((a) => <button type="button" key={a} onClick={() => setAvailability(node, a)}>{TEXTS[a].label}…</button>)}
      {node.State !== "ready" && <button type="button" onClick={() => removeNode(node)}>Remove…</button>}
    </span>
  );
}

/** Cores and bytes that services reserve for tasks on a node. */
function reserved(node: Node): [cpu: number, memory: number] {
  let sum: [number, number] = [0, 0];
  for (const t of store.tasksOn(node.ID).values()) {
    const service = serviceOf(t);
    if (!ended(t) && wanted(t)) sum = [sum[0] + (service?.Cpu ?? 0), sum[1] + (service?.Memory ?? 0)];
  }
  return sum;
}

function Overview({ node }: { node: Node }) {
  const load = store.nodeLoad.get(node.ID);
  const [cpu, memory] = reserved(node);
  const cores = node.Cpus || 1;
  const size = node.Memory || 1;
  const labels = Object.entries(node.Labels ?? {});
  return (
    <Facts
      facts={[
        ["CPU", <Meter share={(load?.[0] ?? 0) / cores} mark={cpu / cores} text={`${load ? load[0].toFixed(2) : "unknown"} of ${node.Cpus} cores${cpu ? `, ${cpu} reserved` : ""}`} />],
        ["Memory", <Meter share={(load?.[1] ?? 0) / size} mark={memory / size} text={`${load ? bytes(load[1]) : "unknown"} of ${bytes(size)}${memory ? `, ${bytes(memory)} reserved` : ""}`} />],
        ["Address", node.Address],
        ["Engine", `${node.Version ?? ""} · ${node.Os ?? ""}/${node.Arch ?? ""}`],
        ["Labels", labels.length > 0 && labels.map(([k, v]) => <a class="chip" key={k} href={`${href("nodes")}?q=label:${encodeURIComponent(`${k}=${v}`)}`}>{k}={v}</a>)],
      ]}
    />
  );
}
