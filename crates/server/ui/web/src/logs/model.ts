// A log that can be paused: while it is, new lines wait in a second buffer, and the shown ones stay.
import { LogBuffer, type Test } from "./buffer.ts";
import type { LogLine } from "./line.ts";

/** Lines in each of the two buffers, divided among the panes: about 20 MB in total. */
export const LINES = 50_000;
/** Lines that are gathered before they are sorted into the buffer, if the browser draws no frames in the meantime. */
const BATCH = 2_000;

export class LogModel {
  readonly shown: LogBuffer;
  readonly #size: number;
  #incoming: LogLine[] = [];
  #waiting: LogLine[] = [];
  /** Lines that arrived since the pause began. */
  missed = 0;
  paused = false;
  received = 0;

  constructor(size = LINES) {
    this.#size = size;
    this.shown = new LogBuffer(size);
  }

  push(line: LogLine): void {
    this.received += 1;
    this.#incoming.push(line);
    if (this.#incoming.length >= BATCH) this.flush();
  }

  /** Sorts the gathered lines into the buffer. Called before each frame. */
  flush(): void {
    const lines = this.#incoming;
    if (lines.length === 0) return;
    this.#incoming = [];
    if (!this.paused) {
      this.shown.add(lines);
      return;
    }
    this.missed += lines.length;
    for (const line of lines) this.#waiting.push(line);
    // Older lines would leave the buffer at once when it continues.
    if (this.#waiting.length > this.#size * 1.25) this.#waiting.splice(0, this.#waiting.length - this.#size);
  }

  pause(on: boolean): void {
    if (on === this.paused) return;
    this.flush();
    this.paused = on;
    this.shown.add(this.#waiting);
    this.#waiting = [];
    this.missed = 0;
  }

  setTest(test: Test | undefined): void {
    this.flush();
    this.shown.setTest(test);
  }

  clear(): void {
    this.#incoming = [];
    this.#waiting = [];
    this.missed = 0;
    this.shown.clear();
  }
}
