// The visible part of a log in which one line may be opened. Pure functions.

/** Height of a line in pixels; the same as `.d-line` in details.css. */
export const ROW = 20;
/** Lines drawn beyond each edge, so that scrolling shows no gap. */
const MARGIN = 4;

export interface Visible {
  /** Lines to draw. */
  from: number;
  to: number;
  /** Distance of the first one from the top, and height of all lines, in pixels. */
  offset: number;
  total: number;
}

/** Distance of a line from the top of the log, in pixels. */
export function topOf(index: number, open: number, extra: number): number {
  return (index + (open >= 0 && index > open ? extra : 0)) * ROW;
}

/** Index of the line at a distance from the top. The rows below an opened line belong to it. */
export function lineAt(y: number, open: number, extra: number): number {
  const row = Math.floor(y / ROW);
  return open < 0 || row <= open ? row : Math.max(open, row - extra);
}

/** An opened line has `extra` rows below it, which move all later lines. `open` is its index, or -1. `scrollTop` is undefined at the end of the log. */
export function visible(length: number, height: number, scrollTop: number | undefined, open: number, extra: number): Visible {
  const count = Math.ceil(height / ROW) + 2 * MARGIN;
  const rows = length + (open >= 0 ? extra : 0);
  const top = scrollTop === undefined ? rows - count : Math.floor(scrollTop / ROW) - MARGIN;
  const first = open >= 0 && top > open ? Math.max(open, top - extra) : top;
  const from = Math.max(0, Math.min(first, length));
  return { from, to: Math.min(length, from + count), offset: topOf(from, open, extra), total: rows * ROW };
}
