// Volumes of the swarm: the managers' verdicts in words, joined with their records and moves. Pure functions.
import { bytes, count, duration, seconds } from "../core/format.ts";
import type { Kind } from "../core/summary.ts";
import type { FullService, Move } from "../service/full.ts";

/** Row of `GET /skep/v1/swarm-volumes`. */
export interface VolumeRecord {
  Name: string;
  /** The holder. */
  NodeID: string;
  Services: string[];
  Copies?: { NodeID: string; IsDirectory?: boolean }[];
  /** For a directory of a host that is a volume: its path on the holder, or else on the node to which it can move back. */
  Directory?: string;
  /** Its services do not start without its files. */
  Protected?: boolean;
}

/** Response of `GET /skep/v1/recovery`. */
export interface Protection {
  IsProtected?: boolean;
  Target?: string | null;
  /** Time of the latest backup of the stacks: their versions, secrets, configs and images. */
  Time?: string | null;
  Error?: string | null;
  IsRehearsal?: boolean;
}

/** Users know a directory by its path, not by the name of its volume. The end of a path tells it from others. */
export const volumeTitle = (volume: VolumeRecord) => volume.Directory?.replace(/^.{12,}((\/[^/]+){2})$/, "…$1") ?? volume.Name;

/** The name that a user types to confirm a change. */
export const shortName = (volume: VolumeRecord) => volume.Directory?.split("/").at(-1) || volume.Name;

export interface State {
  kind: Kind;
  text: string;
}

const KINDS = { unneeded: "off", safe: "running", "at-risk": "waiting", failed: "failed", lost: "lost" } as const satisfies Record<string, Kind>;

/** This and the following types are parts of the response of `GET /skep/v1/swarm/data`. */
export interface DataProblem {
  Object: string;
  Reason: string;
  Verdict: keyof typeof KINDS;
  Text: string;
  Remedy: string;
}

export interface Backup {
  Name: string;
  To: string;
  /** The node that the target names. */
  NodeID: string | null;
  IsDump: boolean;
  IsScheduled: boolean;
  Time: string | null;
  Size: number;
  IsUnchanged: boolean;
  IsRunning: boolean;
  Next: string | null;
  Check: { Time: string; Backups: number; Damaged: number } | null;
  Problem: DataProblem | null;
}

export interface Standby {
  NodeID: string;
  State: string;
  Problem: DataProblem | null;
}

interface VolumeData extends VolumeRecord {
  Verdict: keyof typeof KINDS;
  Problems: DataProblem[];
  IsPreview: boolean;
  Backup: Backup | null;
  Standby: Standby | null;
}

export interface ServiceData {
  Name: string;
  Backups: Backup[];
  Standbys: Standby[];
  Unrecorded: DataProblem[];
}

export interface DataReport {
  Volumes: VolumeData[];
  Services: ServiceData[];
}

export interface Volume extends VolumeData, State {
  /** Only until it has ended. */
  move: Move | undefined;
}

export const PREVIEW: State = { kind: "off", text: "a preview has no backups" };

export const problemState = (problem: DataProblem): State => ({ kind: KINDS[problem.Verdict], text: problem.Text });

/** Short words for a column. The screen of a volume has the whole text of each problem. */
export function backupState(backup: Backup | null, now: number): State {
  if (!backup) return { kind: "waiting", text: "none" };
  const age = backup.Time && `${duration(now - seconds(backup.Time))} ago`;
  if (!backup.IsScheduled) return { kind: "off", text: `${age}, ended` };
  if (!backup.Problem) return { kind: "running", text: backup.IsUnchanged ? `${age}, unchanged since` : `${age}` };
  const texts: Record<string, string> = {
    "backup-failed": `failed, ${age ? `the last good one was ${age}` : "there is none yet"}`,
    "backup-unusable": `${age}, but it cannot be restored`,
    "backup-overdue": `overdue, ${age ? `the last one was ${age}` : "there is none yet"}`,
    "backup-on-holder": "its target is the node with the files",
    "backup-unconfirmed": `${age}, but possibly on the node with the files`,
    "backup-warning": `${age}, with a warning`,
    "first-backup": backup.IsRunning ? "the first one is running" : "none yet",
  };
  return { kind: KINDS[backup.Problem.Verdict], text: texts[backup.Problem.Reason] ?? backup.Problem.Text };
}

/** The result of the latest check that has read all backups. */
export function checkState({ Check }: Backup, now: number): State {
  if (!Check) return { kind: "off", text: "none" };
  const [age, all] = [duration(now - seconds(Check.Time)), count(Check.Backups, "backup")];
  return Check.Damaged > 0 ? { kind: "failed", text: `${age} ago: ${Check.Damaged} of ${all} damaged` } : { kind: "running", text: `${age} ago: no damage in ${all}` };
}

export function standbyState({ NodeID, State, Problem }: Standby, node: (id: string) => string): State {
  if (Problem) return { kind: KINDS[Problem.Verdict], text: Problem.Text.replace(/^the (standby|copy) /, "") };
  return State === "current" ? { kind: "running", text: `on ${node(NodeID)} is up to date` } : { kind: "starting", text: `on ${node(NodeID)} is taking over` };
}

/** `records` are empty for viewers, to whom the managers refuse them. */
export function volumesOf(data: DataReport, records: readonly VolumeRecord[], services: readonly FullService[], now: number): Volume[] {
  const byName = new Map(records.map((record) => [record.Name, record]));
  const moves = services.flatMap((s) => s.VolumeMove ?? []).filter((move) => !hasEnded(move));
  return data.Volumes.map((volume) => ({
    ...byName.get(volume.Name), ...volume, kind: KINDS[volume.Verdict], text: summary(volume, now), move: moves.find((move) => move.Volumes.includes(volume.Name)),
  }));
}

function summary({ Problems: [worst], Backup, Services, IsPreview }: VolumeData, now: number): string {
  if (worst) return worst.Reason === Backup?.Problem?.Reason ? `backup: ${backupState(Backup, now).text}` : worst.Text;
  return Services.length === 0 ? "no service uses it" : IsPreview ? PREVIEW.text : "";
}

export const hasEnded = (move: Move) => move.Step === "done" || move.Step === "cancelled";

/** Describes the current step of a move or a restore, as the command line does. */
export function step(move: Move, node: (id: string) => string): string {
  const [from, to, volumes] = [node(move.From), node(move.To), move.Volumes.join(", ")];
  const service = move.Service ?? "The service";
  if (move.Step === "cancelled") return move.IsRestore ? `Nothing was restored: ${move.Error}` : `${volumes} did not move: ${move.Error}. The files stay on ${from}.`;
  if (move.Step === "done") return move.IsRestore ? `${volumes}: restored on ${to}. Replaced files are kept for at least a day.` : `${volumes}: moved to ${to}. ${from} keeps its files for a day.`;
  const amount = move.Size ? `${bytes(move.Size)}${typeof move.Sent === "number" ? ` (${Math.min(100, Math.floor((move.Sent * 100) / move.Size))} %)` : ""}` : volumes;
  const texts: Record<string, string> = {
    copying: `Copying ${amount} to ${to}.`,
    preparing: move.IsRestore ? "Replacing the files." : "Copying the latest changes.",
    stopping: `${service} is being stopped.`,
    "last-pass": move.IsRestore ? "Replacing the files." : `Copying the last changes. ${service} is stopped.`,
    switched: `${service} starts on ${to}.`,
  };
  return (texts[move.Step] ?? move.Step) + (move.Error ? ` Trying again after an error: ${move.Error}` : "");
}
