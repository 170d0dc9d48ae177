// The cursor of a log: a line that keys move and open. It has the focus, so screen readers read it.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useKeys } from "../core/keys.ts";
import { toast } from "../parts/toast.tsx";
import { levelOf } from "./line.ts";
import type { LogModel } from "./model.ts";
import { lineAt, ROW, topOf } from "./window.ts";

interface Options {
  box: { current: HTMLDivElement | null };
  model: LogModel;
  pause: (on: boolean) => void;
  /** Index of the opened line, or -1, and the rows below it. */
  openAt: number;
  extra: number;
  /** Whether this pane gets the keys. */
  active: boolean;
  toggle: (number: number) => void;
}

/** Returns the number of the line under the cursor, and a function that puts the cursor on a line. */
export function useCursor({ box, model, pause, openAt, extra, active, toggle }: Options): [number | undefined, (number: number) => void] {
  const [number, set] = useState<number>();
  const moved = useRef(false);
  const shown = model.shown;

  /** Index from which the cursor moves. A cursor that was scrolled away starts again at the edge of the view. */
  const start = (step: number): { at: number; fresh: boolean } => {
    const element = box.current;
    const at = number === undefined ? -1 : shown.indexOf(number);
    if (!element) return { at, fresh: false };
    const top = topOf(at, openAt, extra);
    const bottom = top + (at === openAt ? extra + 1 : 1) * ROW;
    if (at >= 0 && bottom > element.scrollTop && top < element.scrollTop + element.clientHeight) return { at, fresh: false };
    const edge = step > 0 ? element.scrollTop + ROW - 1 : element.scrollTop + element.clientHeight - ROW;
    return { at: lineAt(edge, openAt, extra), fresh: true };
  };
  const go = (index: number) => {
    moved.current = true;
    set(shown.numberAt(index));
  };
  const move = (step: number) => {
    if (shown.length === 0) return;
    const following = !model.paused;
    // From now on, lines keep their numbers.
    pause(true);
    const last = shown.length - 1;
    const { at, fresh } = following ? { at: last, fresh: true } : start(step);
    const next = fresh && Math.abs(step) === 1 ? at : at + step;
    go(Math.max(0, Math.min(last, next)));
  };
  /** Moves to the next error in a direction. From a log that is followed, this is the latest one. */
  const seek = (step: 1 | -1) => {
    const at = number === undefined || !model.paused ? -1 : shown.indexOf(number);
    const [first, by] = at < 0 ? [shown.length - 1, -1] : [at + step, step];
    for (let i = first; i >= 0 && i < shown.length; i += by) {
      if (levelOf(shown.at(i)?.Line ?? "") !== "error") continue;
      // From now on, lines keep their numbers.
      const found = shown.numberAt(i);
      pause(true);
      return go(shown.indexOf(found));
    }
    toast(at < 0 ? "There are no errors in this log." : `There are no errors ${step > 0 ? "below" : "above"} this line.`);
  };

  // A line far away is drawn only after the scrolling, and gets the focus then.
  useLayoutEffect(() => {
    const element = box.current;
    if (!element || !moved.current || number === undefined) return;
    const top = topOf(shown.indexOf(number), openAt, extra);
    element.scrollTop = Math.max(Math.min(element.scrollTop, top), top + ROW - element.clientHeight);
    const line = element.querySelector<HTMLElement>(".d-cursor");
    if (!line) return;
    moved.current = false;
    line.focus({ preventScroll: true });
  });
  useEffect(() => {
    if (!model.paused) set(undefined);
  }, [model.paused]);

  const page = Math.max(1, Math.floor((box.current?.clientHeight ?? 0) / ROW) - 2);
  const follow = () => {
    box.current?.focus({ preventScroll: true });
    pause(false);
  };
  useKeys("Logs", !active ? [] : [
    { key: "j", label: "next line", run: () => move(1) },
    { key: "k", label: "previous line", run: () => move(-1) },
    { key: "ArrowDown", run: () => move(1) },
    { key: "ArrowUp", run: () => move(-1) },
    { key: "PageDown", run: () => move(page) },
    { key: "PageUp", run: () => move(-page) },
    { key: "Home", run: () => move(-Infinity) },
    { key: "End", run: () => move(Infinity) },
    { key: "e", label: "next error", run: () => seek(1) },
    { key: "E", label: "previous error", run: () => seek(-1) },
    { key: "Enter", label: "open or close the line", run: () => { if (number !== undefined) toggle(number); } },
    // Without a line to read, Escape clears the filter.
    ...(model.paused && shown.length > 0 ? [{ key: "Escape", label: "return to following", run: follow }] : []),
  ]);
  return [number, set];
}
