// Relative times that keep counting, also while the connection is lost.
import { useEffect, useState } from "preact/hooks";
import { now as present } from "../core/clock.ts";
import { duration, moment, seconds } from "../core/format.ts";

const observers = new Set<() => void>();
let timer = 0;

/** Draws the component again every second. Returns the present time of the managers in seconds. */
export function useNow(): number {
  const [now, setNow] = useState(present);
  useEffect(() => {
    const tick = () => setNow(present());
    observers.add(tick);
    timer ||= window.setInterval(() => {
      if (!document.hidden) for (const observer of observers) observer();
    }, 1000);
    return () => {
      observers.delete(tick);
      if (observers.size > 0) return;
      clearInterval(timer);
      timer = 0;
    };
  }, []);
  return now;
}

/** How long ago `time` was, with the exact time as a hint. `ago` adds the word. */
export function Ago({ time, ago = true }: { time: number | string | undefined; ago?: boolean }) {
  const now = useNow();
  const at = seconds(time);
  if (!at) return <span class="faint">–</span>;
  const age = now - at;
  const date = new Date(at * 1000);
  return (
    <time dateTime={date.toISOString()} title={moment(at)}>
      {ago && age < 5 ? "now" : duration(age) + (ago ? " ago" : "")}
    </time>
  );
}
