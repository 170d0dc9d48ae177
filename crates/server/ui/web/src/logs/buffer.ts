// The latest lines of a log, in order of time, and those of them that pass a filter. Pure: no I/O and no drawing.
//
// Lines are numbered from 0 without gaps. The buffer keeps the numbers `start` to `end`, and the numbers of matching lines.
import type { LogLine } from "./line.ts";

export type Test = (line: LogLine) => boolean;

/** Lines of several tasks arrive slightly out of order. Older lines than this many back stay where they are. */
const MAX_REORDER = 5_000;

export class LogBuffer {
  readonly #lines: (LogLine | undefined)[];
  readonly #size: number;
  start = 0;
  end = 0;
  #test: Test | undefined;
  #matches: number[] = [];
  /** Matches before this index have left the buffer. They are removed in bulk. */
  #first = 0;

  constructor(size: number) {
    this.#size = size;
    this.#lines = new Array(size);
  }

  /** Number of matching lines. */
  get length(): number {
    return this.#test ? this.#matches.length - this.#first : this.end - this.start;
  }

  get filtered(): boolean {
    return this.#test !== undefined;
  }

  /** Number of the matching line at `index`, which stays the same while the line is kept. */
  numberAt(index: number): number {
    return this.#test ? (this.#matches[this.#first + index] ?? -1) : this.start + index;
  }

  /** Index of a line among the matching ones, or -1. */
  indexOf(number: number): number {
    let [low, high] = [0, this.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.numberAt(middle) < number) low = middle + 1;
      else high = middle;
    }
    return low < this.length && this.numberAt(low) === number ? low : -1;
  }

  line(number: number): LogLine | undefined {
    return number >= this.start && number < this.end ? this.#lines[number % this.#size] : undefined;
  }

  at(index: number): LogLine | undefined {
    return this.line(this.numberAt(index));
  }

  /** Adds lines and puts them in order with the latest ones. */
  add(lines: readonly LogLine[]): void {
    if (lines.length === 0) return;
    const batch = [...lines].sort(byTime);
    const late = this.#takeAfter(batch[0]?.Time ?? "");
    for (const line of late.length > 0 ? merge(late, batch) : batch) this.#push(line);
    this.#trim();
  }

  setTest(test: Test | undefined): void {
    this.#test = test;
    this.#matches = [];
    this.#first = 0;
    if (!test) return;
    for (let n = this.start; n < this.end; n += 1) {
      const line = this.#lines[n % this.#size];
      if (line && test(line)) this.#matches.push(n);
    }
  }

  clear(): void {
    this.start = this.end;
    this.#matches = [];
    this.#first = 0;
    this.#lines.fill(undefined);
  }

  #push(line: LogLine): void {
    this.#lines[this.end % this.#size] = line;
    if (this.#test?.(line)) this.#matches.push(this.end);
    this.end += 1;
    if (this.end - this.start > this.#size) this.start += 1;
  }

  #trim(): void {
    while (this.#first < this.#matches.length && (this.#matches[this.#first] ?? 0) < this.start) this.#first += 1;
    if (this.#first < this.#size) return;
    this.#matches.splice(0, this.#first);
    this.#first = 0;
  }

  /** Removes and returns the latest lines that are newer than `time`. */
  #takeAfter(time: string): LogLine[] {
    let from = this.end;
    const limit = Math.max(this.start, this.end - MAX_REORDER);
    while (from > limit && (this.#lines[(from - 1) % this.#size]?.Time ?? "") > time) from -= 1;
    const out: LogLine[] = [];
    for (let n = from; n < this.end; n += 1) {
      const line = this.#lines[n % this.#size];
      if (line) out.push(line);
    }
    this.end = from;
    while (this.#matches.length > this.#first && (this.#matches.at(-1) ?? 0) >= from) this.#matches.pop();
    return out;
  }
}

/** Times have the same form, so their order is that of their texts. */
function byTime(a: LogLine, b: LogLine): number {
  return a.Time < b.Time ? -1 : a.Time > b.Time ? 1 : 0;
}

function merge(a: readonly LogLine[], b: readonly LogLine[]): LogLine[] {
  const out: LogLine[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length && j < b.length) {
    const [x, y] = [a[i] as LogLine, b[j] as LogLine];
    if (x.Time <= y.Time) {
      out.push(x);
      i += 1;
    } else {
      out.push(y);
      j += 1;
    }
  }
  return out.concat(a.slice(i), b.slice(j));
}
