// The map: one box per node and one cell per task, on a canvas as large as the window, with a hidden table for screen readers.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { now } from "../core/clock.ts";
import { nextFrame, useStore, useThrottled } from "../core/draw.ts";
import { shortError } from "../core/errors.ts";
import { matches, parseFilter } from "../core/filter.ts";
import { bytes, duration, percent } from "../core/format.ts";
import type { Task } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { taskName } from "../core/summary.ts";
import { go, href } from "../core/url.ts";
import { CELLS, CELL_WORDS, cellKind, groups, type Group } from "./groups.ts";
import { cellAt, hit, layout, type Layout } from "./layout.ts";
import { colouring } from "./colour.ts";
import { colours, paint } from "./paint.ts";

/** Width of the cluster's margins; the same as in app.css. */
const MARGIN = 16;

/** Time between two updates of the hidden table, in milliseconds. */
const SPOKEN_PAUSE = 2000;

/** Rows of the hidden table. Each has ten elements, and the list of nodes has the others. */
const MAX_SPOKEN = 150;

interface Props {
  by: string;
  colour: string;
  filter: string;
}

export function TaskMap({ by, colour, filter }: Props) {
  const version = useStore("Tasks", "Services", "Nodes", "Load");
  const box = useRef<HTMLDivElement>(null);
  const canvas = useRef<HTMLCanvasElement>(null);
  const [size, setSize] = useState({ width: 0, height: 0 });
  const [pointed, setPointed] = useState<{ task: string; x: number; y: number }>();
  // A new node appears at once, unless there are so many that nodes join all the time.
  const nodes = Math.min(store.Nodes.size, MAX_SPOKEN);
  const list = useThrottled(() => groups(store, by), version, [by, nodes]);
  const map = useMemo(() => layout(list, size.width, size.height, !by), [list, size, by]);
  // Screen readers do not need every frame. An unchanged element costs nothing to draw.
  const spoken = useThrottled(() => <Spoken list={list} />, version, [by, nodes], SPOKEN_PAUSE);
  const latest = useRef<() => unknown>(() => {});
  latest.current = () => size.width > 0 && draw(canvas.current, box.current, map, { colour, filter, selected: pointed?.task ?? "" });

  useEffect(() => {
    const scroll = box.current;
    if (!scroll) return;
    const redraw = () => latest.current();
    const soon = () => nextFrame(redraw);
    const resized = new ResizeObserver(() => {
      setSize({ width: scroll.clientWidth - 2 * MARGIN, height: scroll.clientHeight - MARGIN });
      soon();
    });
    resized.observe(scroll);
    scroll.addEventListener("scroll", soon, { passive: true });
    const dark = matchMedia("(prefers-color-scheme: dark)");
    dark.addEventListener("change", soon);
    return () => {
      resized.disconnect();
      scroll.removeEventListener("scroll", soon);
      dark.removeEventListener("change", soon);
    };
  }, []);
  useEffect(() => void latest.current());

  const find = (event: MouseEvent) => {
    const area = canvas.current?.getBoundingClientRect();
    const top = box.current?.scrollTop ?? 0;
    return area && hit(map, event.clientX - area.left, event.clientY - area.top + top);
  };
  const move = (event: MouseEvent) => {
    const task = taskAt(find(event));
    setPointed(task && { task: task.ID, x: event.clientX, y: event.clientY });
  };
  const click = (event: MouseEvent) => {
    const found = find(event);
    const task = taskAt(found);
    if (task) open(task);
    else if (found?.box.group.node) go(href("nodes", found.box.group.node.Name));
  };
  const keys = (event: KeyboardEvent) => {
    const next = step(map, pointed?.task ?? "", event.key);
    const task = store.Tasks.get(pointed?.task ?? "");
    if (event.key === "Enter" && task) open(task);
    if (!next || !canvas.current || !box.current) return;
    event.preventDefault();
    event.stopPropagation();
    const top = box.current.scrollTop;
    if (next.y < top || next.y > top + box.current.clientHeight - 60) box.current.scrollTop = next.y - 60;
    const area = canvas.current.getBoundingClientRect();
    setPointed({ task: next.task, x: area.left + next.x, y: area.top + next.y - box.current.scrollTop });
  };
  return (
    <div class="map" ref={box}>
      <div class="sheet-of-map" style={{ height: `${map.height}px` }}>
        <canvas
          ref={canvas} tabIndex={0} role="application" aria-label="Map of all tasks. Arrow keys move from task to task, Enter opens one. A table follows."
          onMouseMove={move} onMouseLeave={() => setPointed(undefined)} onClick={click} onKeyDown={keys} onBlur={() => setPointed(undefined)}
        />
      </div>
      {pointed && <Hint {...pointed} />}
      {spoken}
    </div>
  );
}

function taskAt(found: ReturnType<typeof hit>): Task | undefined {
  return found && found.index >= 0 ? found.box.group.tasks[found.index] : undefined;
}

function open(task: Task): void {
  const service = store.Services.get(task.Service ?? "");
  if (service) go(`${href("services", service.Name)}?task=${task.ID}`);
}

function draw(canvas: HTMLCanvasElement | null, box: HTMLElement | null, map: Layout, view: { colour: string; filter: string; selected: string }): void {
  const pen = canvas?.getContext("2d");
  if (!canvas || !box || !pen) return;
  const width = box.clientWidth - 2 * MARGIN;
  const height = Math.min(box.clientHeight, map.height);
  const ratio = devicePixelRatio;
  if (canvas.width !== Math.round(width * ratio) || canvas.height !== Math.round(height * ratio)) {
    canvas.width = Math.round(width * ratio);
    canvas.height = Math.round(height * ratio);
    canvas.style.width = `${width}px`;
    canvas.style.height = `${height}px`;
  }
  pen.setTransform(ratio, 0, 0, ratio, 0, 0);
  pen.clearRect(0, 0, width, height);
  const terms = parseFilter(view.filter);
  const fits = (task: Task) => matches(terms, () => fields(task));
  const dark = matchMedia("(prefers-color-scheme: dark)").matches;
  const top = Math.max(0, Math.min(box.scrollTop, map.height - height));
  paint(pen, store, { layout: map, top, height, colour: colouring(store, view.colour, dark), matches: terms.length > 0 ? fits : undefined, selected: view.selected }, colours());
}

function fields(task: Task) {
  const service = store.Services.get(task.Service ?? "");
  const kind = cellKind(store, task);
  return {
    service: service?.Name ?? "", stack: service?.Stack ?? "", image: task.Image ?? service?.Image ?? "", node: store.Nodes.get(task.Node ?? "")?.Name ?? "",
    state: [CELL_WORDS[kind], kind === "running" || kind === "off" ? "ok" : "bad"],
  };
}

/** The next task for an arrow key. */
function step(map: Layout, from: string, key: string): { task: string; x: number; y: number } | undefined {
  const steps: Record<string, number> = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: map.perLine, ArrowUp: -map.perLine };
  const by = steps[key];
  if (by === undefined) return undefined;
  const all = map.boxes.flatMap((box) => box.group.tasks.map((task, index) => ({ box, task, index })));
  const at = all.findIndex((c) => c.task.ID === from);
  const to = all[at < 0 ? 0 : Math.max(0, Math.min(all.length - 1, at + by))];
  if (!to) return undefined;
  const [x, y] = cellAt(map, to.index);
  return { task: to.task.ID, x: to.box.x + x + map.cell, y: to.box.y + y + map.cell };
}

/** Describes a task next to the pointer. */
function Hint({ task: id, x, y }: { task: string; x: number; y: number }) {
  const task = store.Tasks.get(id);
  if (!task) return null;
  const service = store.Services.get(task.Service ?? "");
  const node = store.Nodes.get(task.Node ?? "");
  const load = store.taskLoad.get(id);
  const kind = cellKind(store, task);
  const left = x > innerWidth - 300;
  return (
    <div class="hint" role="status" style={{ top: `${Math.min(y + 16, innerHeight - 110)}px`, ...(left ? { right: `${innerWidth - x + 8}px` } : { left: `${x + 12}px` }) }}>
      <b>{taskName(task, service, node)}</b>
      <span><span class={kind}>{CELL_WORDS[kind]}</span> {duration(now() - (task.Since ?? 0))} · {task.Image ?? service?.Image}</span>
      {load && <span class="faint">{percent(load[0])} CPU · {bytes(load[1])}</span>}
      {task.Err && <span class={kind}>{shortError(task.Err)}</span>}
    </div>
  );
}

/** The same content as a table, for screen readers. */
function Spoken({ list }: { list: readonly Group[] }) {
  return (
    // Tables ignore a width that is smaller than their content, and would make the page larger than a phone.
    <div class="spoken"><table>
      <caption>Tasks by group{list.length > MAX_SPOKEN && `: the first ${MAX_SPOKEN} of ${list.length}`}</caption>
      <thead><tr><th scope="col">Group</th>{CELLS.map((k) => <th scope="col" key={k}>{CELL_WORDS[k]}</th>)}</tr></thead>
      <tbody>
        {list.slice(0, MAX_SPOKEN).map((g) => {
          const kinds = g.tasks.map((t) => cellKind(store, store.Tasks.get(t.ID) ?? t));
          return (
            <tr key={g.id}>
              <th scope="row">{g.node ? <a href={href("nodes", g.node.Name)} tabIndex={-1}>{g.title}</a> : g.title} {g.note}</th>
              {CELLS.map((k) => <td key={k}>{kinds.filter((kind) => kind === k).length}</td>)}
            </tr>
          );
        })}
      </tbody>
    </table></div>
  );
}
