// Tasks of a service by slot. Old tasks are hidden until asked for, and listed below the others.
import { useMemo } from "preact/hooks";
import { now } from "../core/clock.ts";
import { useStore, useThrottled } from "../core/draw.ts";
import { plainError, shortError } from "../core/errors.ts";
import { bytes, percent } from "../core/format.ts";
import type { Service, Task } from "../core/rows.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, ended, isOfEarlierRun, kindOf, sinceOf, slotOf, taskName, wanted, WORDS } from "../core/summary.ts";
import { href, param, setParams } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { List, type Column } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { openTerminal } from "../terminal/open.ts";
import type { FullService } from "./full.ts";
import { divide, failuresBefore } from "./slots.ts";
import { OpenTask } from "./task.tsx";

const node = (task: Task) => store.Nodes.get(task.Node ?? "");
const kind = (task: Task) => kindOf(task, node(task));
const since = (task: Task) => sinceOf(task, node(task));
/** A task that runs although it is no longer wanted is about to stop. On a lost node, its state is unknown. */
const word = (task: Task) => (kind(task) === "lost" ? "lost" : !ended(task) && !wanted(task) ? "stopping" : task.State);

type Failures = ReturnType<typeof failuresBefore>;

function columns(service: Service, old: ReadonlySet<string>, failures: Failures, shell: boolean): Column<Task>[] {
  const usage = (t: Task) => store.taskLoad.get(t.ID);
  return [
    { id: "slot", title: "Task", width: "minmax(9rem, 2.5fr)", cell: (t) => <><Mark kind={kind(t)} /> <b class={old.has(t.ID) ? "faint" : ""}>{taskName(t, service, node(t))}</b></>,
      sort: (t) => (old.has(t.ID) ? 1e12 - (t.Since ?? 0) : (t.Slot ?? 0)) },
    { id: "state", title: "State", width: "5rem", cell: (t) => <span class={kind(t)}>{word(t)}</span>, sort: word },
    { id: "node", title: "Node", width: "minmax(6rem, 1fr)", cell: (t) => <NodeLink task={t} />, sort: (t) => node(t)?.Name ?? "" },
    { id: "since", title: "Since", width: "5rem", drop: 1, first: -1, cell: (t) => <Ago time={since(t)} ago={false} />, sort: (t) => since(t) ?? 0 },
    { id: "cpu", title: "CPU", width: "3.5rem", right: true, first: -1, drop: 2, cell: (t) => { const u = usage(t); return u ? percent(u[0]) : ""; }, sort: (t) => usage(t)?.[0] ?? -1 },
    { id: "memory", title: "Memory", width: "5rem", right: true, first: -1, drop: 2, cell: (t) => { const u = usage(t); return u ? bytes(u[1]) : ""; }, sort: (t) => usage(t)?.[1] ?? -1 },
    { id: "note", title: "Details", width: "minmax(8rem, 4fr)", cell: (t) => <Note task={t} before={ended(t) ? undefined : failures.get(slotOf(t))} /> },
    { id: "actions", title: "Open", width: shell ? "7.5rem" : "3rem", right: true, drop: 1, cell: (t) => <Links task={t} service={service} shell={shell} /> },
  ];
}

function NodeLink({ task }: { task: Task }) {
  const found = node(task);
  return found ? <a class="d-above" href={href("nodes", found.Name)}>{found.Name}</a> : <span class="faint">{task.Node ? task.Node.slice(0, 12) : "none yet"}</span>;
}

function Note({ task, before }: { task: Task; before: { count: number; error: string } | undefined }) {
  if (before && !task.Err) return <span class="failed" title={plainError(before.error)}>failed {before.count === 1 ? "a moment ago" : `${before.count} times in the last minute`}: {shortError(before.error)}</span>;
  return <>{task.Image && <span class="soft">{task.Image} </span>}{task.Err && <span class={kind(task)} title={plainError(task.Err)}>{shortError(task.Err)}</span>}</>;
}

function Links({ task, service, shell }: { task: Task; service: Service; shell: boolean }) {
  return (
    <span class="d-links">
      <a href={`${href("logs")}?of=${encodeURIComponent(service.Name)}&task=${task.ID}`}>logs</a>
      {shell && word(task) === "running" && <button type="button" class="d-link" onClick={() => openTerminal(task.ID)}>shell</button>}
    </span>
  );
}

function whyNone(service: Service, full: FullService | undefined): string {
  if (full?.Scale?.Asleep) return "Sleeps; a request starts it.";
  if (full?.Schedule) return "The job has tasks only for its runs.";
  return !service.Replicas && service.Mode === "replicated" ? "The service is scaled to 0." : "The managers have not created any yet.";
}

export function Tasks({ service, full }: { service: Service; full: FullService | undefined }) {
  const version = useStore("Tasks", "Nodes", "Load");
  const showOld = param("old") === "1";
  const shell = mayChange();
  // Dividing thousands of tasks takes longer than a frame has.
  const { rows, old, olds, failures } = useThrottled(() => {
    const all = [...store.tasksOf(service.ID).values()];
    const isPast = (t: Task) => isOfEarlierRun(t, service) && ended(t);
    const { present, old: replaced } = divide(all.filter((t) => !isPast(t)), service.Mode === "replicated" ? (service.Replicas ?? 0) : undefined);
    const old = [...replaced, ...all.filter(isPast)];
    const shown = showOld ? [...present, ...old] : present;
    return { rows: new Map(shown.map((t) => [t.ID, t])), old: new Set(old.map((t) => t.ID)), olds: old.length, failures: failuresBefore(store.tasksOf(service.ID).values(), now() - 60) };
  }, version, [service, showOld]);
  const list = useMemo(() => columns(service, old, failures, shell), [service, old, failures, shell]);
  const toggle = () => setParams({ old: showOld ? "" : "1" });
  const button = olds > 0 && <button type="button" aria-pressed={showOld} onClick={toggle}>{showOld ? "Hide" : "Show"} {olds} old</button>;
  const open = param("task");
  return (
    <>
      {open && <OpenTask id={open} service={service} />}
      <List
        name="tasks" rows={rows} version={version} columns={list} sort="slot" urgent={(t) => bad(kind(t)) && !old.has(t.ID)} hint="Filter: node, state:failed" tools={button}
        fields={(t) => ({ name: taskName(t, service, node(t)), node: node(t)?.Name ?? "", state: [word(t), WORDS[kind(t)]], error: t.Err ?? "" })}
        small={(t) => (
          <>
            <span class="line1"><Mark kind={kind(t)} /><b>{taskName(t, service, node(t))}</b><Ago time={since(t)} ago={false} /></span>
            <span class="line2">{t.Err ? <span class={kind(t)}>{word(t)}: {shortError(t.Err)}</span> : `${word(t)} on ${node(t)?.Name ?? "no node"}`}</span>
          </>
        )}
        empty={<><h2>No tasks</h2><p class="soft">{whyNone(service, full)}</p>{button}</>}
        actions={shell ? [{ key: "x", label: "shell", run: (t) => openTerminal(t.ID), when: (t) => word(t) === "running" }] : []}
      />
    </>
  );
}
