// Positions of boxes and cells on the map, in pixels. Pure functions.
import type { Group } from "./groups.ts";

export interface Box {
  group: Group;
  x: number;
  y: number;
  width: number;
  height: number;
}

export interface Layout {
  boxes: Box[];
  height: number;
  /** Distance of two cells in a line, of two lines, and the size of a cell. */
  stepX: number;
  stepY: number;
  cell: number;
  /** True if there is room for the name of each task. */
  named: boolean;
  /** Cells in one line of a box. */
  perLine: number;
}

export const PADDING = 12;
export const HEADER = 32;
/** Space for the bar below the cells. */
export const FOOTER = 24;
const GAP = 12;
const MIN_WIDTH = 224;
const MAX_COLUMNS = 8;

/** Names are drawn for up to this number of tasks. */
const MAX_NAMES = 500;

/** Tasks have names if the whole map then fits into the window, otherwise they are squares. More tasks get smaller squares. */
export function layout(groups: readonly Group[], width: number, room: number, footer: boolean): Layout {
  const total = groups.reduce((sum, g) => sum + g.tasks.length, 0);
  if (total <= MAX_NAMES) {
    const named = arrange(groups, width, footer, 20, 12, true);
    if (named.height <= room) return named;
  }
  const [step, cell] = total <= 600 ? [20, 16] : total <= 3000 ? [14, 11] : [10, 8];
  return arrange(groups, width, footer, step, cell, false);
}

function arrange(groups: readonly Group[], width: number, footer: boolean, stepY: number, cell: number, named: boolean): Layout {
  const most = Math.max(1, Math.min(MAX_COLUMNS, Math.floor((width + GAP) / (MIN_WIDTH + GAP))));
  // Lines of equal length: ten boxes are 5 and 5, not 8 and 2.
  const columns = Math.max(1, Math.ceil(groups.length / Math.ceil(groups.length / most || 1)));
  // A few boxes do not fill a wide screen.
  const boxWidth = Math.min(Math.floor((width - GAP * (columns - 1)) / columns), 420);
  const inner = boxWidth - 2 * PADDING;
  const perLine = named ? 1 : Math.max(1, Math.floor((inner + stepY - cell) / stepY));
  const boxes: Box[] = [];
  let y = 0;
  for (let first = 0; first < groups.length; first += columns) {
    const line = groups.slice(first, first + columns);
    const lines = Math.max(1, ...line.map((g) => Math.ceil(g.tasks.length / perLine)));
    const height = HEADER + lines * stepY + (footer ? FOOTER : 0) + PADDING - (stepY - cell);
    line.forEach((group, i) => boxes.push({ group, x: i * (boxWidth + GAP), y, width: boxWidth, height }));
    y += height + GAP;
  }
  return { boxes, height: Math.max(0, y - GAP), stepX: named ? inner : stepY, stepY, cell, named, perLine };
}

/** Position of a cell relative to its box. */
export function cellAt(l: Layout, index: number): [x: number, y: number] {
  return [PADDING + (index % l.perLine) * l.stepX, HEADER + Math.floor(index / l.perLine) * l.stepY];
}

/** What is at a point: a cell by its index, or the box itself (`-1`). */
export function hit(l: Layout, x: number, y: number): { box: Box; index: number } | undefined {
  const box = l.boxes.find((b) => x >= b.x && x < b.x + b.width && y >= b.y && y < b.y + b.height);
  if (!box) return undefined;
  const column = Math.floor((x - box.x - PADDING) / l.stepX);
  const line = Math.floor((y - box.y - HEADER) / l.stepY);
  const index = line * l.perLine + column;
  const inside = column >= 0 && column < l.perLine && line >= 0 && index < box.group.tasks.length;
  return { box, index: inside ? index : -1 };
}
