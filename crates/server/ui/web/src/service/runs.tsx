// Runs of a job, as `skep service runs` lists them, and the actions Run now and Pause.
import { quote, skep } from "../actions/command.ts";
import { restarted, withLabel } from "../actions/spec.ts";
import { change } from "../actions/update.ts";
import { duration, moment, seconds } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import type { Service } from "../core/rows.ts";
import type { Kind } from "../core/summary.ts";
import { useNow } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { confirmAction } from "../parts/dialog.tsx";
import { Mark } from "../parts/mark.tsx";
import { Facts } from "../parts/title.tsx";
import { toast } from "../parts/toast.tsx";
import { label, nextRun, PAUSE, type FullService } from "./full.ts";

const KINDS: Record<string, Kind> = { running: "starting", succeeded: "done", failed: "failed", missed: "waiting", skipped: "waiting" };

export function Runs({ row, service }: { row: Service; service: FullService | undefined }) {
  const now = useNow();
  if (!service) return <div class="d-page" aria-busy="true" />;
  if (!service.Schedule) {
    return <div class="empty"><h2>{row.Name} has no schedule</h2><p>Jobs get one with:</p><Copy text={`skep service update --schedule '0 3 * * *' ${quote(row.Name)}`} /></div>;
  }
  const { Runs = [], StuckSince } = service.Schedule;
  const times = label(service, "skep.schedule");
  return (
    <div class="d-page">
      <Facts facts={[["Schedule", times && `${times} (${label(service, "skep.schedule.zone") || "UTC"})`], ["State", nextRun(service, now)]]} />
      {StuckSince && <p class="failed">The present run seems to hang since {moment(seconds(StuckSince))}. Run now replaces it.</p>}
      {Runs.length === 0 ? <p class="soft">The job has not run yet.</p> : (
        <table class="d-table" aria-label="Runs">
          <thead><tr><th>Due, in your time zone</th><th class="d-whole">Reason</th><th class="d-whole">Outcome</th><th class="d-whole">Took</th></tr></thead>
          <tbody>
            {Runs.toReversed().map((run, i) => (
              <tr key={i}>
                <td>{moment(seconds(run.DueAt))}{run.Until && ` to ${moment(seconds(run.Until))}`}</td>
                <td class="d-whole">{run.Reason}</td>
                <td class="d-whole"><Mark kind={KINDS[run.Outcome] ?? "off"} label="" /> {run.Outcome}</td>
                <td class="d-whole">{run.StartedAt && duration((seconds(run.EndedAt) || now) - seconds(run.StartedAt))}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </div>
  );
}

export function runNow(row: Service): void {
  confirmAction({
    title: `Run ${row.Name} now?`,
    label: "Run",
    command: skep("service", "update", "--force", row.Name),
    children: <p>The job starts with its present settings. A run that is still active is replaced.</p>,
    run: async () => {
      await change(row.ID, restarted);
      refresh();
      toast(`${row.Name} is started.`);
    },
  });
}

export function pauseSchedule(row: Service, pause: boolean): void {
  const verb = pause ? "Pause" : "Resume";
  confirmAction({
    title: `${verb} the schedule of ${row.Name}?`,
    label: verb,
    command: skep("service", "update", pause ? "--pause" : "--pause=false", row.Name),
    children: <p>{pause ? "No run starts automatically, and none counts as missed." : "Runs start automatically again."}</p>,
    run: async () => {
      await change(row.ID, (spec) => withLabel(spec, PAUSE, pause ? "true" : ""));
      refresh();
      toast(`The schedule of ${row.Name} is ${pause ? "paused" : "resumed"}.`);
    },
  });
}
