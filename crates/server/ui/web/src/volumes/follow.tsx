// Follows a move or a restore from a dialog. The managers do the work, and continue it if the dialog is closed.
import { useEffect, useState } from "preact/hooks";
import { ApiError, call, get } from "../core/api.ts";
import { refresh } from "../core/polled.ts";
import { mayChange } from "../core/session.ts";
import { toast } from "../parts/toast.tsx";
import type { Move } from "../service/full.ts";
import { nodeName } from "../service/traits.tsx";
import { hasEnded, step } from "./model.ts";

/** Interval between two queries, in milliseconds. */
const POLL = 300;
/** Time for which the managers may be unable to answer, for example during an election. */
const PATIENCE = 30_000;

export const movePath = (volume: string) => `/skep/v1/volumes/${encodeURIComponent(volume)}/move`;

export interface Follower {
  /** The latest state while the work is in progress. */
  move: Move | undefined;
  /** Is aborted when the dialog closes. */
  signal: AbortSignal;
  /** Returns the last state. Fails if the work was cancelled, or the dialog is closed. */
  follow: (volume: string, id: string) => Promise<Move>;
}

/** `closed` is the message for a user who closes the dialog before the end. */
export function useFollower(closed: string): Follower {
  const [move, setMove] = useState<Move>();
  const [abort] = useState(() => new AbortController());
  useEffect(() => () => abort.abort(), []);
  const follow = async (volume: string, id: string) => {
    try {
      const last = await untilEnded(volume, id, abort.signal, setMove);
      if (last.Step === "cancelled") throw new Error(step(last, nodeName));
      return last;
    } finally {
      if (abort.signal.aborted) toast(closed);
      setMove(undefined);
      refresh();
    }
  };
  return { move, signal: abort.signal, follow };
}

async function untilEnded(volume: string, id: string, signal: AbortSignal, show: (move: Move) => void): Promise<Move> {
  let answered = performance.now();
  for (;;) {
    const move = await get<Move>(movePath(volume), signal).catch((error) => {
      const passes = error instanceof ApiError && (error.status === 0 || error.status >= 500);
      if (passes && performance.now() - answered < PATIENCE) return undefined;
      throw new Error(`${error.message} The managers continue the work: see the screen Volumes.`);
    });
    if (move) {
      if (move.ID !== id) throw new Error(`Another move or restore of ${volume} has begun.`);
      if (hasEnded(move)) return move;
      answered = performance.now();
      show(move);
    }
    await new Promise((resolve) => setTimeout(resolve, POLL));
  }
}

/** The current step, with a button that cancels the work until the files have switched. */
export function Progress({ move }: { move: Move | undefined }) {
  if (!move) return null;
  const cancel = () => void call("DELETE", movePath(move.Volumes[0] ?? "")).then(refresh, (error) => toast(error.message, { bad: true }));
  return (
    <p class="d-progress" role="status">
      {step(move, nodeName)}{" "}
      {mayChange() && move.Step !== "switched" && <button type="button" class="d-link" onClick={cancel}>Cancel the {move.IsRestore ? "restore" : "move"}</button>}
    </p>
  );
}
