// Makes the scheduled backup of a volume out of turn, and checks its backups.
import { skep } from "../actions/command.ts";
import { ApiError, call } from "../core/api.ts";
import { bytes, count, moment, seconds } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { again } from "../core/request.ts";
import { confirmAction } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import type { Volume } from "./model.ts";

export interface Stored {
  Volume: string;
  Time: string;
  Origin: string;
  Size: number;
  Sent?: number;
  /** True if the backup cannot be read at all. */
  Damaged?: boolean;
  Damage?: string;
}

/** Response of `POST /skep/v1/swarm-backups/NAME/WORK`. */
export interface Answer {
  ID: string;
  NodeID: string;
  Hostname: string;
  Services: { Name: string; HasTask: boolean }[];
  Backups: Stored[];
}

export const backupsPath = (volume: string, work: string) => `/skep/v1/swarm-backups/${encodeURIComponent(volume)}/${work}`;

/** Waits for work that does no harm if a lost connection makes it happen twice. */
function complete(name: string, work: "make" | "check"): Promise<Answer> {
  const isAnswer = (error: unknown) => error instanceof ApiError && error.status !== 0;
  return again(() => call<Answer>("POST", backupsPath(name, work), {}), null, isAnswer).finally(refresh);
}

export function backUp({ Name, Backup: schedule }: Volume): void {
  if (!schedule) return;
  confirmAction({
    title: `Back up ${Name} now?`,
    label: "Back up",
    outlasts: true,
    command: skep("volume", "backup", schedule.Name),
    children: (
      <>
        <p class="d-break">The backup goes to {schedule.To}. {schedule.IsDump ? "It contains the output of the service's dump command." : "The containers are frozen for the last changes, usually for less than a second."}</p>
        <p>It is kept for at least a week, and replaces no recent backup.</p>
      </>
    ),
    run: async () => {
      const { Backups, Hostname } = await complete(schedule.Name, "make");
      toast(Backups.map((b) => `${b.Volume} on ${Hostname} is backed up: ${bytes(b.Size)}, of which ${bytes(b.Sent ?? 0)} were sent.`).join(" "));
    },
  });
}

export function checkBackups({ Name, Backup: schedule }: Volume): void {
  if (!schedule) return;
  confirmAction({
    title: `Check the backups of ${Name}?`,
    label: "Check",
    outlasts: true,
    command: skep("volume", "backups", "--check", schedule.Name),
    children: <p class="d-break">A node reads all backups from {schedule.To}. That can take hours, and some providers charge for it. The check ends if you close this browser tab.</p>,
    run: async () => {
      const { Backups } = await complete(schedule.Name, "check");
      if (Backups.length === 0) throw new Error(`No backups were found in ${schedule.To}.`);
      const damaged = Backups.filter((b) => b.Damaged || b.Damage);
      const newest = damaged.at(-1);
      if (newest) throw new Error(`${damaged.length} of ${count(Backups.length, "backup")} damaged. The backup of ${moment(seconds(newest.Time))}: ${newest.Damage}`);
      toast(`No damage in ${count(Backups.length, "backup")} of ${Name}.`);
    },
  });
}
