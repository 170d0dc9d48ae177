// Virtual lists: of any number of rows, only those in view are drawn.
import { useEffect, useLayoutEffect, useState } from "preact/hooks";

/** Rows drawn beyond each edge, so that fast scrolling shows no gap. */
const MARGIN = 6;

/** Returns the range of rows in view of a scrolling element whose rows have the same height. `above` is the height of a header in it. */
export function useWindow(element: { current: HTMLElement | null }, count: number, rowHeight: number, above = 0): [from: number, to: number] {
  const [range, setRange] = useState<[number, number]>([0, 40]);
  const measure = () => {
    const box = element.current;
    if (!box) return;
    const from = Math.max(0, Math.floor((box.scrollTop - above) / rowHeight) - MARGIN);
    const to = Math.ceil((box.scrollTop + box.clientHeight) / rowHeight) + MARGIN;
    setRange((old) => (old[0] === from && old[1] === to ? old : [from, to]));
  };
  useLayoutEffect(measure, [count, rowHeight]);
  useEffect(() => {
    const box = element.current;
    if (!box) return;
    box.addEventListener("scroll", measure, { passive: true });
    const resized = new ResizeObserver(measure);
    resized.observe(box);
    return () => {
      box.removeEventListener("scroll", measure);
      resized.disconnect();
    };
  }, [rowHeight]);
  return [Math.min(range[0], count), Math.min(range[1], count)];
}

/** True while the window is narrower than a phone in landscape. */
export function useNarrow(): boolean {
  const [narrow, setNarrow] = useState(NARROW.matches);
  useEffect(() => {
    const change = () => setNarrow(NARROW.matches);
    NARROW.addEventListener("change", change);
    return () => NARROW.removeEventListener("change", change);
  }, []);
  return narrow;
}

const NARROW = matchMedia("(max-width: 640px)");
