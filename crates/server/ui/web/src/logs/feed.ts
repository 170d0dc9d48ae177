// Receives the logs of services from the managers, also after a lost connection.
import { lineSocket } from "../core/api.ts";
import type { LogLine } from "./line.ts";

/** Lines of each task from the time before the page was opened. */
const TAIL = 500;
/** Pauses between attempts, in milliseconds. The last one repeats. */
const PAUSES = [250, 1000, 3000, 10_000];
/** Nodes send their lines with different delays. After a reconnection, this time is requested again, in milliseconds. */
const OVERLAP = 10_000;

/** `error` is the server's reason for ending the stream. */
export interface FeedState {
  state: "connecting" | "live" | "lost";
  error?: string;
}

/** Other lines of the stream: an error, which is the last line, and the number of lines that this browser was too slow to receive. */
interface Notice {
  Error?: string;
  Dropped?: number;
}

/** A line of the page's own, without a task. */
function skipped(count: number, after: string): LogLine {
  return { Time: after, Service: "", Task: "", Line: `… ${count.toLocaleString("en")} lines were skipped: they arrived faster than this connection can carry them …` };
}

/** Removes what was received before a reconnection. Each task's lines arrive in order. */
export class Seen {
  readonly #last = new Map<string, string>();
  #before = new Map<string, string>();

  /** True if the line is new. */
  take(line: LogLine): boolean {
    const old = this.#before.get(line.Task);
    if (old !== undefined) {
      if (line.Time <= old) return false;
      this.#before.delete(line.Task);
    }
    this.#last.set(line.Task, line.Time);
    return true;
  }

  /** Called when the stream begins again. Returns the time from which to continue, or nothing. */
  again(): string {
    const latest = [...this.#last.values()].reduce((a, b) => (a > b ? a : b), "");
    if (!latest) return "";
    const from = new Date(Date.parse(`${latest.slice(0, 23)}Z`) - OVERLAP).toISOString();
    for (const [task, time] of this.#last) if (time < from) this.#last.delete(task);
    this.#before = new Map(this.#last);
    return from;
  }
}

/** Follows the logs of services or tasks, given by ID. Returns a function that ends this. */
export function follow(of: readonly string[], onLine: (line: LogLine) => void, onState: (state: FeedState) => void): () => void {
  const seen = new Seen();
  let attempt = 0;
  let timer = 0;
  let ended = false;
  let socket: WebSocket | undefined;
  let last = "";
  const open = () => {
    const since = seen.again();
    const from = since ? `since=${encodeURIComponent(since)}` : `tail=${TAIL}`;
    let error = "";
    const ws = lineSocket(`/skep/v1/logs?of=${of.map(encodeURIComponent).join(",")}&follow=1&${from}`, (value) => {
      const line = value as LogLine & Notice;
      if (line.Error) error = line.Error;
      else attempt = 0;
      if (line.Dropped) onLine(skipped(line.Dropped, last));
      if (typeof line.Line !== "string" || typeof line.Time !== "string") return;
      line.Time = line.Time.replace(/Z$/, "");
      last = line.Time;
      if (seen.take(line)) onLine(line);
    });
    socket = ws;
    ws.addEventListener("open", () => onState({ state: "live" }));
    ws.addEventListener("close", () => {
      if (ended) return;
      onState({ state: "lost", ...(error ? { error } : {}) });
      timer = window.setTimeout(open, PAUSES[Math.min(attempt, PAUSES.length - 1)]);
      attempt += 1;
    });
  };
  onState({ state: "connecting" });
  open();
  return () => {
    ended = true;
    clearTimeout(timer);
    socket?.close();
  };
}
