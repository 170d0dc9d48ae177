// The columns of a list, and their widths. Pure functions.
import type { ComponentChildren } from "preact";

export interface Column<T> {
  /** Used in the URL: `?sort=name`, or `?sort=-name` for descending order. The column `name` grows with the longest value to sort by. */
  id: string;
  title: string;
  /** Track of the grid, for example `8rem` or `minmax(8rem, 2fr)`. Not `auto`: rows must agree. With `minmax`, a text can take two lines. */
  width: string;
  cell: (row: T) => ComponentChildren;
  /** Value to sort by. Without it, the column cannot be sorted. */
  sort?: (row: T) => string | number;
  /** Order after the first click on the title: `-1` for times and numbers, whose largest values are of interest. */
  first?: 1 | -1;
  right?: boolean;
  /** A list that is too narrow leaves out such columns, those with the highest number first. */
  drop?: number;
}

/** Distance between columns, and of the row from both edges, in pixels; the same as in app.css. */
const GAP = 20;
const EDGES = 32;
/** Pixels for a bold character of a name, in the widest of the usual fonts. */
const CHARACTER = 8.5;
/** Longer names, such as digests, would take the room of all other columns. */
const MAX_CHARACTERS = 32;
const LEAST = /([\d.]+)(px|rem)/;

export const isFlexible = <T>(column: Column<T>) => column.width.startsWith("minmax");

function least<T>(column: Column<T>): number {
  const [, size, unit] = LEAST.exec(column.width) ?? [];
  return Number(size) * (unit === "rem" ? 16 : 1);
}

/** The columns for which a list has room. What remains goes to the names first, of which the longest has `characters`. */
export function fitting<T>(columns: readonly Column<T>[], width: number, characters: number): Column<T>[] {
  const shown = [...columns];
  let room = width - EDGES + GAP - shown.reduce((sum, c) => sum + GAP + least(c), 0);
  for (const column of columns.filter((c) => c.drop).sort((a, b) => (b.drop ?? 0) - (a.drop ?? 0))) {
    if (room >= 0) break;
    room += GAP + least(column);
    shown.splice(shown.indexOf(column), 1);
  }
  return shown.map((c) => {
    const more = c.id === "name" ? Math.min(room, Math.min(characters, MAX_CHARACTERS) * CHARACTER - least(c)) : 0;
    return more > 0 ? { ...c, width: c.width.replace(LEAST, `${least(c) + more}px`) } : c;
  });
}
