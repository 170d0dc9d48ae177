// Connects the store with components: however many changes arrive, each component is drawn at most once per frame.
import { useEffect, useState } from "preact/hooks";
import { store, type Part } from "./store.ts";

const waiting = new Set<() => void>();
let frame = 0;

function flush(): void {
  frame = 0;
  const calls = [...waiting];
  waiting.clear();
  for (const call of calls) call();
}

/** Calls `draw` in the next frame, once. */
export function nextFrame(draw: () => void): void {
  waiting.add(draw);
  frame ||= requestAnimationFrame(flush);
}

/** Draws the component again when one of these parts of the store has changed. Returns the version of these parts, for `useMemo`. */
export function useStore(...parts: Part[]): number {
  const [version, setVersion] = useState(() => store.version(parts));
  useEffect(() => {
    const draw = () => setVersion(store.version(parts));
    draw();
    const end = store.observe(() => nextFrame(draw));
    return () => {
      end();
      waiting.delete(draw);
    };
  }, [parts.join()]);
  return version;
}

/** The value of `compute`, which runs at most every `pause` milliseconds while only `version` changes, and at once when `inputs` change. */
export function useThrottled<T>(compute: () => T, version: number, inputs: readonly unknown[], pause = 400): T {
  const [cache] = useState<{ value?: T; version: number; at: number; inputs: readonly unknown[] | undefined; timer: number }>(() => ({
    version: -1, at: 0, inputs: undefined, timer: 0,
  }));
  const [, again] = useState(0);
  useEffect(() => () => clearTimeout(cache.timer), []);
  const old = cache.inputs;
  const same = old?.length === inputs.length && inputs.every((input, i) => Object.is(input, old[i]));
  const now = performance.now();
  if (!same || (cache.version !== version && now - cache.at >= pause)) {
    Object.assign(cache, { value: compute(), version, at: now, inputs });
  } else if (cache.version !== version && !cache.timer) {
    cache.timer = window.setTimeout(() => {
      cache.timer = 0;
      again((n) => n + 1);
    }, pause - (now - cache.at));
  }
  return cache.value as T;
}
