// Draws the map on a canvas: 10,000 cells cost less than as many elements.
import type { Task } from "../core/rows.ts";
import type { Store } from "../core/store.ts";
import { bytes, count, percent } from "../core/format.ts";
import { taskName, type Kind } from "../core/summary.ts";
import { cellKind } from "./groups.ts";
import { cellAt, FOOTER, PADDING, type Box, type Layout } from "./layout.ts";

/** Colours of the page, read from its style sheet. */
export type Colours = Record<Kind | "surface" | "line" | "line-strong" | "text" | "soft" | "faint" | "accent", string>;

const NAMES = ["running", "starting", "waiting", "failed", "lost", "done", "off", "surface", "line", "line-strong", "text", "soft", "faint", "accent"] as const;

export function colours(): Colours {
  const style = getComputedStyle(document.documentElement);
  return Object.fromEntries(NAMES.map((name) => [name, style.getPropertyValue(`--${name}`).trim()])) as Colours;
}

export interface View {
  layout: Layout;
  /** Part of the map in view. */
  top: number;
  height: number;
  /** Colour of a running task, if not that of its state. */
  colour: ((task: Task) => string) | undefined;
  /** Tasks that do not match the filter are drawn pale. */
  matches: ((task: Task) => boolean) | undefined;
  selected: string;
}

export function paint(pen: CanvasRenderingContext2D, store: Store, view: View, c: Colours): void {
  pen.font = `550 13px ${getComputedStyle(document.body).fontFamily}`;
  pen.textBaseline = "middle";
  for (const box of view.layout.boxes) {
    if (box.y > view.top + view.height || box.y + box.height < view.top) continue;
    frame(pen, store, box, box.y - view.top, c);
    cells(pen, store, view, box, c);
  }
}

function frame(pen: CanvasRenderingContext2D, store: Store, box: Box, y: number, c: Colours): void {
  const { group } = box;
  const node = group.node;
  const down = node && node.State !== "ready";
  pen.beginPath();
  pen.roundRect(box.x + 0.5, y + 0.5, box.width - 1, box.height - 1, 8);
  pen.fillStyle = c.surface;
  pen.fill();
  pen.strokeStyle = down ? c.failed : c.line;
  pen.stroke();
  const middle = y + 17;
  const right = node && !down ? usage(store, node.ID, node.Cpus) : group.tasks.length > 0 ? count(group.tasks.length, "task") : "";
  pen.fillStyle = c.faint;
  pen.textAlign = "right";
  const font = pen.font;
  pen.font = font.replace("550", "400").replace("13px", "12px");
  pen.fillText(right, box.x + box.width - PADDING, middle);
  pen.textAlign = "left";
  const note = group.note ? pen.measureText(group.note).width + 8 : 0;
  const room = box.width - 2 * PADDING - pen.measureText(right).width - note - 8;
  pen.font = font;
  const title = fit(pen, group.title, room);
  pen.fillStyle = c.text;
  pen.fillText(title, box.x + PADDING, middle);
  const after = box.x + PADDING + pen.measureText(title).width + 8;
  pen.font = font.replace("550", "400").replace("13px", "12px");
  pen.fillStyle = down ? c.failed : c.faint;
  pen.fillText(group.note, after, middle);
  pen.font = font;
  const used = node && !down ? store.nodeLoad.get(node.ID)?.[1] : undefined;
  if (used !== undefined) memory(pen, box, y, used, node?.Memory ?? 1, c);
}

function usage(store: Store, node: string, cpus = 1): string {
  const load = store.nodeLoad.get(node);
  return load ? `CPU ${percent(load[0] / (cpus || 1))}` : "";
}

/** Used memory of a node, as a bar and in words. */
function memory(pen: CanvasRenderingContext2D, box: Box, y: number, used: number, size: number, c: Colours): void {
  const middle = y + box.height - FOOTER + 12;
  const font = pen.font;
  pen.font = font.replace("550", "400").replace("13px", "11px");
  pen.fillStyle = c.faint;
  pen.textAlign = "right";
  const text = `${bytes(used)} of ${bytes(size)}`;
  pen.fillText(text, box.x + box.width - PADDING, middle + 1);
  pen.textAlign = "left";
  const width = box.width - 2 * PADDING - 116;
  pen.font = font;
  const part = (length: number, colour: string) => {
    pen.beginPath();
    pen.roundRect(box.x + PADDING, middle - 2, length, 4, 2);
    pen.fillStyle = colour;
    pen.fill();
  };
  const share = used / size;
  part(width, c.line);
  part(Math.max(4, width * Math.min(1, share)), share > 0.9 ? c.waiting : c.off);
}

function fit(pen: CanvasRenderingContext2D, text: string, room: number): string {
  if (pen.measureText(text).width <= room) return text;
  let end = text.length;
  while (end > 1 && pen.measureText(`${text.slice(0, end)}…`).width > room) end -= 1;
  return `${text.slice(0, end)}…`;
}

function cells(pen: CanvasRenderingContext2D, store: Store, view: View, box: Box, c: Colours): void {
  const { layout: l, top, height } = view;
  box.group.tasks.forEach((old, i) => {
    const [dx, dy] = cellAt(l, i);
    const x = box.x + dx;
    const y = box.y + dy - top;
    if (y < -l.cell || y > height) return;
    // The layout may be older than the row.
    const task = store.Tasks.get(old.ID);
    if (!task) return;
    const kind = cellKind(store, task);
    pen.globalAlpha = view.matches && !view.matches(task) ? 0.12 : 1;
    shape(pen, kind, x, y, l.cell, kind === "running" && view.colour ? view.colour(task) : c[kind]);
    if (l.named) name(pen, store, task, x + l.cell + 8, y + l.cell / 2 + 1, box.width - 2 * PADDING - l.cell - 8, kind === "running" ? c.soft : c.text);
    pen.globalAlpha = 1;
    if (task.ID !== view.selected) return;
    pen.strokeStyle = c.text;
    pen.lineWidth = 2;
    pen.strokeRect(x - 3, y - 3, l.cell + 6, l.cell + 6);
    pen.lineWidth = 1;
  });
}

function name(pen: CanvasRenderingContext2D, store: Store, task: Task, x: number, y: number, room: number, colour: string): void {
  const font = pen.font;
  pen.font = font.replace("550", "400").replace("13px", "12px");
  pen.fillStyle = colour;
  const service = store.Services.get(task.Service ?? "");
  pen.fillText(fit(pen, task.Slot ? taskName(task, service) : (service?.Name ?? ""), room), x, y);
  pen.font = font;
}

/** Each kind has its own shape. The legend uses the same function. */
export function shape(pen: CanvasRenderingContext2D, kind: Kind, x: number, y: number, size: number, colour: string): void {
  pen.fillStyle = colour;
  pen.strokeStyle = colour;
  if (kind === "running") return pen.fillRect(x, y, size, size);
  const line = size > 10 ? 2 : 1.5;
  pen.lineWidth = line;
  const inner = [x + line / 2, y + line / 2, size - line, size - line] as const;
  if (kind === "failed") {
    pen.beginPath();
    pen.moveTo(x + size / 2, y);
    pen.lineTo(x + size, y + size);
    pen.lineTo(x, y + size);
    pen.fill();
  } else if (kind === "starting") {
    pen.strokeRect(...inner);
    pen.fillRect(x, y + size / 2, size, size / 2);
  } else if (kind === "lost") {
    pen.beginPath();
    pen.moveTo(x + 1, y + 1);
    pen.lineTo(x + size - 1, y + size - 1);
    pen.moveTo(x + size - 1, y + 1);
    pen.lineTo(x + 1, y + size - 1);
    pen.stroke();
  } else {
    pen.strokeRect(...inner);
  }
  pen.lineWidth = 1;
}
