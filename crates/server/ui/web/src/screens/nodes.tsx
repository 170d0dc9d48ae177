// All nodes: state, role, availability, usage and tasks.
import { useStore } from "../core/draw.ts";
import { bytes, count, percent } from "../core/format.ts";
import { reachProblem } from "../core/problems.ts";
import type { Node } from "../core/rows.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, ended, wanted, type Kind } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { removeNode, setAvailability } from "../actions/node.tsx";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { first, openDialog } from "../parts/dialog.tsx";
import { Meter } from "../parts/meter.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";

/** State of a node as a mark: drained and paused nodes are healthy, but get no new tasks. */
export function nodeKind(node: Node): Kind {
  if (node.State !== "ready") return node.State === "unknown" ? "waiting" : "failed";
  if (reachProblem(store, node)) return node.CutOff ? "failed" : "waiting";
  return node.Availability === "active" ? "running" : "off";
}

export function nodeWord(node: Node): string {
  if (node.State !== "ready") return node.State ?? "unknown";
  if (reachProblem(store, node)) return node.CutOff ? "cut off" : reachProblem(store, node);
  return node.Availability === "drain" ? "drained" : node.Availability === "pause" ? "paused" : "ready";
}

/** Tasks that run or should run on a node. */
export function taskCount(node: Node): number {
  let sum = 0;
  for (const task of store.tasksOn(node.ID).values()) if (!ended(task) && wanted(task)) sum += 1;
  return sum;
}

const role = (n: Node) => (n.Leader ? "leader" : (n.Role ?? "worker"));
const cpuShare = (n: Node) => (store.nodeLoad.get(n.ID)?.[0] ?? 0) / (n.Cpus || 1);
const memoryShare = (n: Node) => (store.nodeLoad.get(n.ID)?.[1] ?? 0) / (n.Memory || 1);

const COLUMNS: Column<Node>[] = [
  { id: "state", title: "", width: "16px", cell: (n) => <Mark kind={nodeKind(n)} label={nodeWord(n)} />, sort: (n) => ["failed", "waiting", "off", "running"].indexOf(nodeKind(n)) },
  { id: "name", title: "Name", width: "minmax(8rem, 2fr)", cell: (n) => <b>{n.Name}</b>, sort: (n) => n.Name },
  { id: "status", title: "State", width: "minmax(7rem, 2.5fr)", cell: (n) => <State node={n} />, sort: nodeWord },
  { id: "role", title: "Role", width: "5.5rem", cell: (n) => <span class={n.Role === "manager" ? undefined : "soft"}>{role(n)}</span>, sort: (n) => ["leader", "manager", "observer", "worker"].indexOf(role(n)) },
  { id: "tasks", title: "Tasks", width: "4rem", right: true, first: -1, cell: (n) => taskCount(n), sort: taskCount },
  { id: "cpu", title: "CPU", width: "9rem", drop: 1, first: -1, cell: (n) => store.nodeLoad.has(n.ID) && <Meter share={cpuShare(n)} text={percent(cpuShare(n))} />, sort: cpuShare },
  { id: "memory", title: "Memory", width: "12rem", first: -1, drop: 3, cell: (n) => store.nodeLoad.has(n.ID) && <Meter share={memoryShare(n)} text={`${bytes(store.nodeLoad.get(n.ID)?.[1] ?? 0)} of ${bytes(n.Memory ?? 0)}`} />, sort: memoryShare },
  { id: "address", title: "Address", width: "minmax(7rem, 1fr)", drop: 5, cell: (n) => <span class="soft">{n.Address}</span>, sort: (n) => n.Address ?? "" },
  { id: "version", title: "Version", width: "5rem", drop: 4, cell: (n) => <span class="soft">{n.Version}</span>, sort: (n) => n.Version ?? "" },
];

function State({ node }: { node: Node }) {
  const kind = nodeKind(node);
  if (kind === "running") return <span class="soft">ready</span>;
  return <span class={kind === "off" ? undefined : kind}>{nodeWord(node)}{node.State !== "ready" && <> for <Ago time={node.Since} ago={false} /></>}</span>;
}

const ACTIONS: RowAction<Node>[] = [
  { key: "d", label: "drain", run: (n) => setAvailability(n, "drain"), when: (n) => n.Availability !== "drain" },
  { key: "p", label: "pause", run: (n) => setAvailability(n, "pause"), when: (n) => n.Availability !== "pause" },
  { key: "a", label: "activate", run: (n) => setAvailability(n, "active"), when: (n) => n.Availability !== "active" },
  { key: "Delete", label: "remove", run: removeNode, when: (n) => n.State !== "ready" },
];

/** The page never shows join tokens, but these commands need none to be copied. */
function addHost(): void {
  openDialog("Add a host", (close) => (
    <>
      <h2>Add a host</h2>
      <p>Install Skep on it over SSH and let it join:</p>
      <Copy text="skep host add root@10.0.0.2" />
      <p>Or print the command to run on a host that already has an engine:</p>
      <Copy text="docker swarm join-token worker" />
      <div class="buttons"><button type="button" ref={first} onClick={close}>Close</button></div>
    </>
  ));
}

export function Nodes() {
  const version = useStore("Nodes", "Tasks", "Load");
  return (
    <List
      name="nodes" rows={store.Nodes} version={version} columns={COLUMNS} sort="role" urgent={(n) => bad(nodeKind(n))} href={(n) => href("nodes", n.Name)} label={(n) => n.Name}
      actions={mayChange() ? ACTIONS : []} tools={mayChange() && <button type="button" onClick={addHost}>Add a host…</button>}
      fields={(n) => ({ name: n.Name, role: role(n), state: [nodeWord(n), n.State ?? ""], address: n.Address ?? "", version: n.Version ?? "", label: Object.entries(n.Labels ?? {}).map(([k, v]) => `${k}=${v}`) })}
      hint="Filter: name, label:zone=a"
      small={(n) => (
        <>
          <span class="line1"><Mark kind={nodeKind(n)} label="" /><b>{n.Name}</b><span class="soft">{role(n)}</span></span>
          <span class="line2"><State node={n} /> · {count(taskCount(n), "task")}{store.nodeLoad.has(n.ID) && ` · ${percent(cpuShare(n))} CPU · ${percent(memoryShare(n))} memory`}</span>
        </>
      )}
      empty={<h1>No nodes</h1>}
    />
  );
}
