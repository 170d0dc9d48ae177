// Autoscaling of a service: its range and targets, what it does next, and its latest changes.
import { ScaleCharts } from "../charts/scale.tsx";
import { count, duration, moment, seconds } from "../core/format.ts";
import { useNow } from "../parts/ago.tsx";
import { Facts } from "../parts/title.tsx";
import { isWatching, label, scaleRange, scaleTargets, type FullService, type Scale } from "./full.ts";

function state({ Asleep, Reduction, Note }: Scale, now: number): string {
  if (Asleep) return "Sleeps; a request starts it.";
  const tasks = count(Note?.Replicas ?? 0, "task");
  if (Note?.Reason === "limited") return `The load needs ${tasks}, which is above the limit: ${Note.Cause}`;
  if (Note?.Reason === "watching") return `Autoscaling would set ${tasks}: ${Note.Cause}`;
  if (Note?.Reason === "no-readings") return `Autoscaling has no readings${Note.Cause ? `: ${Note.Cause}` : "."}`;
  if (Note?.Reason === "updating") return "An update is in progress.";
  return Reduction ? `Down to ${count(Reduction.Replicas, "task")} in ${duration(seconds(Reduction.At) - now)}: ${Reduction.Cause}` : "";
}

export function Scaling({ service }: { service: FullService }) {
  const now = useNow();
  const changes = service.Scale?.Changes ?? [];
  const sleeps = label(service, "skep.scale.min") === "0";
  return (
    <div class="d-page">
      <Facts
        facts={[
          ["Range", scaleRange(service)],
          ["Target for each task", scaleTargets(service)],
          ["Sleeps after", sleeps && `${label(service, "skep.scale.idle") || "15m"} without work`],
          ["Mode", isWatching(service) && "only reports what it would do"],
          ["State", state(service.Scale ?? {}, now)],
        ]}
      />
      <ScaleCharts id={service.ID} />
      {changes.length === 0 ? <p class="soft">Autoscaling has not changed the number of tasks yet.</p> : (
        <table class="d-table" aria-label="Changes of the number of tasks">
          <thead><tr><th>Time</th><th>Tasks</th><th>Cause</th></tr></thead>
          <tbody>{changes.toReversed().map((c, i) => <tr key={i}><td>{moment(seconds(c.At))}</td><td class="d-whole">{c.From} → {c.To}</td><td>{c.Cause}</td></tr>)}</tbody>
        </table>
      )}
    </div>
  );
}
