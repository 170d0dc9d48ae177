// What has happened to a service or node in the time of its charts.
import { useEffect, useMemo, useState } from "preact/hooks";
import { stream } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { concerns, happening, type Happening, type SwarmEvent } from "../core/events.ts";
import { Ago } from "../parts/ago.tsx";
import { Mark } from "../parts/mark.tsx";

/** Period of the charts in seconds. */
const PERIOD = 86_400;
const REFRESH = 30_000;
/** More lines would be a log, which `skep events --swarm` prints. */
const MAX = 30;

/** The latest events first. Empty until they are known, and if the daemon has no timeline. */
export function useTimeline(type: "service" | "node", id: string, name: string, version: unknown): Happening[] {
  const [found, setFound] = useState<Happening[]>([]);
  useEffect(() => {
    const abort = new AbortController();
    const load = () => {
      const next: Happening[] = [];
      const filters = encodeURIComponent(JSON.stringify({ [type]: [id, name] }));
      const add = (line: unknown) => {
        const event = line as SwarmEvent;
        if (concerns(event, type, id, name)) next.unshift(happening(event));
      };
      const range = `since=${(now() - PERIOD).toFixed(3)}&until=${now().toFixed(3)}`;
      // Without the timeline, the charts are still useful.
      stream(`/skep/v1/timeline?${range}&filters=${filters}`, add, abort.signal).then(() => setFound(next), () => {});
    };
    load();
    const timer = setInterval(() => { if (!document.hidden) load(); }, REFRESH);
    return () => { clearInterval(timer); abort.abort(); };
  }, [type, id, name, version]);
  return found;
}

/** The events that charts mark, oldest first. */
export function useMarks(events: readonly Happening[]) {
  return useMemo(() => events.filter((e) => e.mark).map((e) => ({ time: e.time, text: e.mark })).reverse(), [events]);
}

export function Timeline({ events }: { events: readonly Happening[] }) {
  if (events.length === 0) return null;
  return (
    <figure class="d-figure">
      <figcaption>What has happened</figcaption>
      <table class="d-changes" aria-label="What has happened">
        <tbody>
          {events.slice(0, MAX).map((e) => (
            <tr key={`${e.time} ${e.text}`}>
              <th scope="row"><Ago time={e.time} /></th>
              <td><Mark kind={e.kind} label="" /> {e.text} {e.client && <span class="faint">by {e.client}</span>}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {events.length > MAX && <p class="soft">{events.length - MAX} earlier ones: <code>skep events --swarm --since 24h --until 0s</code></p>}
    </figure>
  );
}
