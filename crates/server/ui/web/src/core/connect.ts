// Keeps the store up to date: one snapshot, then the change stream, with increasing pauses between attempts.
import { ApiError, get, lineSocket } from "./api.ts";
import { now } from "./clock.ts";
import type { Change, Snapshot } from "./rows.ts";
import { begin, currentSession, observeSession } from "./session.ts";
import { store } from "./store.ts";

/** Pauses between attempts, in milliseconds. The last one repeats. */
const PAUSES = [250, 1000, 2000, 4000, 8000, 15000];
/** The server sends a line every 15 s. After this time without one, the connection is dead, even if the browser has not noticed. */
const SILENCE = 35_000;
/** Least time between two requests for all rows, which are large in a large swarm, in milliseconds. */
const MIN_REFRESH = 1000;
const LOST = "The connection to Skep was lost.";

let attempt = 0;
/** Timer of the next attempt, or 0 during one. */
let timer = 0;
/** Whether the next attempt requests all rows. */
let next = true;
/** When all rows were last requested, in milliseconds. */
let refreshed = -MIN_REFRESH;
let running = false;

// A laptop that wakes up, or a phone that has a network again, should not wait for the next attempt.
addEventListener("online", retryNow);
document.addEventListener("visibilitychange", () => document.hidden || retryNow());

// A session follows the swarm. This module is loaded before the components, so its request is sent before they are drawn.
observeSession(() => {
  if (running || !currentSession()) return;
  running = true;
  void open(true);
});

/** Connects at once instead of waiting for the next attempt. */
export function retryNow(): void {
  if (!timer || store.connection.state !== "lost") return;
  clearTimeout(timer);
  void open(next);
}

async function open(fresh: boolean): Promise<void> {
  timer = 0;
  if (!currentSession()) {
    running = false;
    return;
  }
  try {
    if (fresh) {
      refreshed = performance.now();
      store.load(await get<Snapshot>("/skep/v1/watch/all"));
    }
  } catch (error) {
    if (error instanceof ApiError && error.status === 401) running = false;
    else later(error instanceof Error ? error.message : String(error), true);
    return;
  }
  follow();
}

function follow(): void {
  let opened = false;
  let ended = false;
  let silence = 0;
  const end = async (restart: boolean) => {
    if (ended) return;
    ended = true;
    clearTimeout(silence);
    ws.close();
    if (restart) {
      timer = window.setTimeout(() => void open(true), Math.max(0, refreshed + MIN_REFRESH - performance.now()));
      return;
    }
    store.connect({ state: "lost", retry: now(), error: LOST });
    // Browsers do not say why a WebSocket was rejected. If the session has ended, this request finds out. If it has not, the host may
    // have left the swarm, which the next snapshot shows.
    const rejected = !opened && (await begin()) === "";
    later(LOST, rejected);
  };
  const ws = lineSocket(`/skep/v1/watch?since=${store.index}`, (line) => {
    if (ended) return;
    const change = line as Change;
    clearTimeout(silence);
    silence = window.setTimeout(() => void end(false), SILENCE);
    attempt = 0;
    // A host outside the swarm's managers has no rows, so its lines are empty: a sign that the stream lives, every 15 s. Looking again then
    // finds a host that has joined between the request for all rows and the stream.
    if (change.Restart || (!store.manages && Object.keys(change).length === 0)) void end(true);
    else store.apply(change);
  });
  ws.addEventListener("open", () => {
    opened = true;
    silence = window.setTimeout(() => void end(false), SILENCE);
    store.connect({ state: "live" });
  });
  ws.addEventListener("close", () => void end(false));
}

/** Tries again after a pause. `fresh` requests all rows, not only what has changed. */
function later(error: string, fresh: boolean): void {
  const pause = PAUSES[Math.min(attempt, PAUSES.length - 1)] ?? 0;
  attempt += 1;
  next = fresh;
  store.connect({ state: "lost", retry: now() + pause / 1000, error });
  timer = window.setTimeout(() => void open(fresh), pause);
}
