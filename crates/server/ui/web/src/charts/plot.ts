// Charts with uPlot. This file and the library are loaded only when a chart is shown.
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { compare } from "../core/filter.ts";
import { moment } from "../core/format.ts";
import { FORMATS } from "./units.ts";

/** Response of `GET /skep/v1/load`, or other figures in its form. */
export interface History {
  /** Seconds between two values. */
  Step: number;
  /** Time of the first value, in seconds since 1970. */
  Start: number;
  Series: { ID: string; Name: string; Cpu?: Values; Memory?: Values; Count?: Values }[];
}

export type Values = (number | null)[];
/** Cores, bytes, any other number, or tasks. The last two have their values in `Count`. */
export type Unit = "cpu" | "memory" | "count" | "tasks";

/** What a chart shows besides the load. */
export interface Extras {
  /** Cores or bytes that each task may use at most. */
  limit?: Partial<Record<Unit, number>>;
  /** The value that autoscaling aims at. Unlike a limit, it is always in view. */
  target?: number;
  /** Times of changes in seconds since 1970, oldest first. */
  changes: readonly { time: number; text: string }[];
}

export interface Chart {
  set: (history: History) => void;
  /** Draws the chart again after a change of the extras. */
  draw: () => void;
  end: () => void;
}

const HEIGHT = 220;
/** Shortest time axis in seconds, for the first minutes after the start of a node. */
const SHORTEST = 600;
/** More lines cannot be told apart. The remaining tasks are added up. */
const MAX_SERIES = 8;
const COLORS = ["#2b78d8", "#2f9e62", "#b26a00", "#9a5bc4", "#cc3325", "#1b9aa0", "#c2558c", "#7a7f2a"];

/** Distances between the lines of the grid, so that labels are round numbers. */
const CORES = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100];
const SIZES = Array.from({ length: 24 }, (_, i) => 2 ** (18 + i));
const COUNTS = Array.from({ length: 12 }, (_, i) => [1, 2, 5].map((first) => first * 10 ** i)).flat();
const GRIDS: Record<Unit, number[]> = { cpu: CORES, memory: SIZES, count: [0.1, 0.2, 0.5, ...COUNTS], tasks: COUNTS };
/** Lowest end of the vertical axis. */
const LEAST: Record<Unit, number> = { cpu: 0.05, memory: 1 << 20, count: 1, tasks: 2 };
const HOURS: uPlot.Axis.Values = [
  [3600, "{HH}:00", "\n{D} {MMM}", null, null, null, null, null, 1],
  [60, "{HH}:{mm}", "\n{D} {MMM}", null, null, null, null, null, 1],
  [1, "{HH}:{mm}:{ss}", "\n{D} {MMM}", null, null, null, null, null, 1],
];

type Line = { name: string; values: (number | null)[] };

/** The largest series by their latest values, and the sum of the others. A task and its replacements are one line. */
export function lines(history: History, kind: Unit): Line[] {
  const byName = new Map<string, Line>();
  for (const series of history.Series) {
    const values = (kind === "cpu" ? series.Cpu : kind === "memory" ? series.Memory : series.Count) ?? [];
    const before = byName.get(series.Name)?.values ?? [];
    const length = Math.max(values.length, before.length);
    byName.set(series.Name, { name: series.Name, values: Array.from({ length }, (_, i) => values[i] ?? before[i] ?? null) });
  }
  const all = [...byName.values()].sort((a, b) => compare(a.name, b.name));
  if (all.length <= MAX_SERIES) return all;
  const peak = (l: Line) => l.values.slice(-30).reduce<number>((max, v) => Math.max(max, v ?? 0), 0);
  const sorted = all.sort((a, b) => peak(b) - peak(a));
  const rest = sorted.slice(MAX_SERIES - 1);
  const length = Math.max(...rest.map((l) => l.values.length));
  const sum = Array.from({ length }, (_, i) =>
    rest.reduce<number | null>((total, l) => (l.values[i] == null ? total : (total ?? 0) + (l.values[i] ?? 0)), null));
  return [...sorted.slice(0, MAX_SERIES - 1), { name: `${rest.length} others`, values: sum }];
}

function series(line: Line, index: number, format: (value: number) => string): uPlot.Series {
  return {
    label: line.name,
    // A sum is no task: it stays in the background.
    stroke: / others$/.test(line.name) ? "#8d897f" : (COLORS[index % COLORS.length] ?? "gray"),
    width: / others$/.test(line.name) ? 1 : 1.5,
    spanGaps: false,
    value: (_, value) => (value === null || value === undefined ? "–" : format(value)),
  };
}

function latest(chart: uPlot): void {
  if (chart.cursor.idx == null) chart.setLegend({ idx: chart.data[0].length - 1 });
}

/** Part of a limit from which on it is shown. A limit far above the load would press all lines to the ground. */
const NEAR = 1 / 3;

function top(kind: Unit, max: number, limit: number): number {
  return Math.max(max * 1.1, LEAST[kind], limit && max > limit * NEAR ? limit * 1.1 : 0);
}

/** Draws the limit, the target and the changes as dashed lines with their names. */
function annotate(chart: uPlot, limit: number, { changes, target }: Extras, colour: string): void {
  const { ctx: pen, bbox: area } = chart;
  const line = (x1: number, y1: number, x2: number, y2: number, text: string) => {
    pen.beginPath();
    pen.moveTo(x1, y1);
    pen.lineTo(x2, y2);
    pen.stroke();
    pen.fillText(text, x1 + 4 * devicePixelRatio, y1 + (y1 === y2 ? -4 : 12) * devicePixelRatio);
  };
  pen.save();
  pen.strokeStyle = pen.fillStyle = colour;
  pen.lineWidth = devicePixelRatio;
  pen.font = `${11 * devicePixelRatio}px ${getComputedStyle(document.body).fontFamily}`;
  pen.textAlign = "left";
  pen.setLineDash([4 * devicePixelRatio, 4 * devicePixelRatio]);
  const { min = 0, max = 0 } = chart.scales["x"] ?? {};
  // Of names that would overlap, only the first is shown.
  let free = 0;
  for (const { time, text } of changes) {
    const x = chart.valToPos(time, "x", true);
    if (time < (min ?? 0) || time > (max ?? 0)) continue;
    line(x, area.top, x, area.top + area.height, x >= free ? text : "");
    if (x >= free) free = x + pen.measureText(text).width + 8 * devicePixelRatio;
  }
  for (const [value, text] of [[limit, "limit of a task"], [target, "target"]] as const) {
    if (!value || value > (chart.scales["y"]?.max ?? 0)) continue;
    const y = chart.valToPos(value, "y", true);
    line(area.left, y, area.left + area.width, y, text);
  }
  pen.restore();
}

export function plot(box: HTMLElement, title: string, kind: Unit, first: History, extras: () => Extras): Chart {
  const format = FORMATS[kind];
  const dark = matchMedia("(prefers-color-scheme: dark)");
  let chart: uPlot | undefined;
  let history = first;
  let names = "";
  const data = (of: Line[]): uPlot.AlignedData => {
    const length = Math.max(0, ...of.map((l) => l.values.length));
    const missing = Math.max(0, Math.ceil(SHORTEST / history.Step) + 1 - length);
    const times = Array.from({ length: missing + length }, (_, i) => history.Start + (i - missing) * history.Step);
    return [times, ...of.map((l) => times.map((_, i) => l.values[i - missing] ?? null))];
  };
  const draw = () => {
    chart?.destroy();
    const of = lines(history, kind);
    names = of.map((l) => l.name).join();
    const style = getComputedStyle(document.documentElement);
    const axis = { stroke: style.getPropertyValue("--faint"), grid: { stroke: style.getPropertyValue("--line"), width: 1 }, ticks: { show: false } };
    chart = new uPlot({
      width: box.clientWidth || 600, height: HEIGHT,
      cursor: { points: { size: 6 } },
      // Without a pointer, the legend shows the latest values.
      hooks: {
        setCursor: [latest], ready: [latest], setData: [latest],
        draw: [(drawn) => annotate(drawn, extras().limit?.[kind] ?? 0, extras(), axis.stroke)],
      },
      scales: { y: { range: (_, __, max) => [0, top(kind, Math.max(max, extras().target ?? 0), extras().limit?.[kind] ?? 0)] } },
      axes: [{ ...axis, space: 80, values: HOURS }, { ...axis, size: 72, incrs: GRIDS[kind], values: (_, splits) => splits.map(format) }],
      series: [
        { value: (_, time) => (time ? moment(time) : "") },
        ...of.map((l, i) => series(l, i, format)),
      ],
    }, data(of), box);
    chart.root.querySelector("table")?.setAttribute("aria-label", title);
  };
  draw();
  const resized = new ResizeObserver(() => {
    if (box.clientWidth > 0 && box.clientWidth !== chart?.width) chart?.setSize({ width: box.clientWidth, height: HEIGHT });
  });
  resized.observe(box);
  dark.addEventListener("change", draw);
  return {
    set: (next) => {
      if (next === history) return;
      history = next;
      const of = lines(history, kind);
      if (of.map((l) => l.name).join() === names) chart?.setData(data(of));
      else draw();
    },
    draw,
    end: () => {
      resized.disconnect();
      dark.removeEventListener("change", draw);
      chart?.destroy();
    },
  };
}
