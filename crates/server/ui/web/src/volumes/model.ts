// Volumes of the swarm: the managers' records, joined with the backups, standbys and moves of their services. Pure functions.
import { at, text } from "../actions/spec.ts";
import { bytes, count, duration, seconds } from "../core/format.ts";
import type { Node } from "../core/rows.ts";
import type { Kind } from "../core/summary.ts";
import { label, nameOf, type Backup, type FullService, type Move, type Standby } from "../service/full.ts";

/** Row of `GET /skep/v1/swarm-volumes`. */
export interface VolumeRecord {
  Name: string;
  /** The holder. Empty for viewers. */
  NodeID: string;
  Services: string[];
  Copies?: { NodeID: string; IsDirectory?: boolean }[];
  /** For a directory of a host that is a volume: its path on the holder, or else on the node to which it can move back. */
  Directory?: string;
  /** The holder has other files than the recorded ones, or none. */
  Missing?: boolean;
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

export interface State {
  kind: Kind;
  text: string;
}

export interface Volume extends VolumeRecord, State {
  backup: Backup | undefined;
  nextBackup: string | undefined;
  /** Name of the scheduled backups in their target, the target, and the numbers to keep. */
  schedule: { name: string; to: string; keep: string } | undefined;
  /** True if the backups contain the output of a command instead of the files. */
  isDump: boolean;
  /** True if only previews use it. Their volumes are deleted with them, so they need no backups. */
  isPreview: boolean;
  standby: Standby | undefined;
  /** Only until it has ended. */
  move: Move | undefined;
}

const MISSING_STANDBY: State = { kind: "waiting", text: "is missing" };
export const PREVIEW: State = { kind: "off", text: "a preview has no backups" };

export function backupState(backup: Backup | undefined, now: number): State {
  if (!backup) return { kind: "waiting", text: "none" };
  const age = backup.Last && `${duration(now - seconds(backup.Last.Time))} ago`;
  if (backup.Failure) return { kind: "failed", text: `failed, ${age ? `the last good one was ${age}` : "there is none yet"}` };
  if (backup.IsOverdue) return { kind: "failed", text: `overdue, ${age ? `the last one was ${age}` : "there is none yet"}` };
  if (!age) return { kind: "waiting", text: backup.StartedAt ? "the first one is running" : "none yet" };
  if (backup.Warning) return { kind: "waiting", text: `${age}, with a warning` };
  return { kind: "running", text: backup.IsUnchanged ? `${age}, unchanged since` : age };
}

/** The result of the latest check that has read all backups. */
export function checkState({ Check }: Backup, now: number): State {
  if (!Check) return { kind: "off", text: "none" };
  const [age, all] = [duration(now - seconds(Check.Time)), count(Check.Backups, "backup")];
  return Check.Damaged > 0 ? { kind: "failed", text: `${age} ago: ${Check.Damaged} of ${all} damaged` } : { kind: "running", text: `${age} ago: no damage in ${all}` };
}

export function standbyState(standby: Standby, nodes: ReadonlyMap<string, Node>, now: number): State {
  const node = nodes.get(standby.Node);
  const on = `on ${node?.Name ?? "a removed node"}`;
  const closed = node?.Availability === "drain" ? "drained" : node?.Availability === "pause" ? "paused" : "";
  if (closed && !standby.Error) return { kind: "waiting", text: `${on} cannot take over while that node is ${closed}` };
  if (standby.OlderThan && !standby.Error) return { kind: "failed", text: `${on} is late: its copy is over ${standby.OlderThan} old` };
  if (standby.State === "current") return standby.Error ? { kind: "failed", text: `${on} is not being updated` } : { kind: "running", text: `${on} is up to date` };
  if (standby.State === "outdated") return { kind: standby.Error ? "failed" : "waiting", text: `${on} has been out of date for ${duration(now - seconds(standby.Since))}` };
  return standby.Error ? { kind: "failed", text: `${on} does not take over` } : { kind: "starting", text: `${on} is taking over` };
}

/** Returns records for viewers, to whom the managers refuse theirs. They have the volumes that the services name, and no holder. */
export function recordsOf(services: readonly FullService[]): VolumeRecord[] {
  const found = new Map<string, VolumeRecord>();
  for (const service of services) {
    const mounts = (at(service.Spec, "TaskTemplate", "ContainerSpec", "Mounts") ?? []) as unknown[];
    const named = mounts.filter((m) => at(m, "Type") === "volume" && at(m, "Source")).map((m) => text(at(m, "Source")));
    // The backups know the names that placeholders stand for.
    const saved = label(service, "skep.backup.dump") ? [] : Object.keys(service.Backup?.Volumes ?? {});
    for (const Name of new Set([...named.filter((name) => saved.length === 0 || !name.includes("{{")), ...saved])) {
      found.set(Name, { Name, NodeID: "", Services: [...(found.get(Name)?.Services ?? []), nameOf(service)] });
    }
  }
  return [...found.values()];
}

export function volumesOf(records: readonly VolumeRecord[], services: readonly FullService[], nodes: ReadonlyMap<string, Node>, now: number): Volume[] {
  const byName = new Map(services.map((s) => [nameOf(s), s]));
  return records.map((record) => {
    const users = record.Services.flatMap((name) => byName.get(name) ?? []);
    const files = users.find((s) => s.Backup?.Volumes[record.Name] && !label(s, "skep.backup.dump"));
    const dump = files ? undefined : users.find((s) => s.Backup && label(s, "skep.backup.dump"));
    const dumps = Object.values(dump?.Backup?.Volumes ?? {});
    // The backups of a service name its volumes only when the first one is due.
    const owner = files ?? dump ?? users.find((s) => s.Backup && Object.keys(s.Backup.Volumes).length === 0);
    const parts = {
      backup: files?.Backup?.Volumes[record.Name] ?? dumps.find((one) => backupState(one, now).kind !== "running") ?? dumps[0] ?? (owner && {}),
      nextBackup: owner?.Backup?.NextRun,
      schedule: owner && { name: dump ? `${nameOf(dump)}.dump` : record.Name, to: label(owner, "skep.backup.to"), keep: label(owner, "skep.backup.keep") },
      isDump: !!dump,
      isPreview: !owner && users.length > 0 && users.every((s) => label(s, "skep.expires")),
      standby: users.flatMap((s) => s.Standbys ?? []).find((s) => s.Volumes.includes(record.Name)),
      move: users.map((s) => s.VolumeMove).find((m) => m?.Volumes.includes(record.Name) && !hasEnded(m)),
    };
    const wantsStandby = users.some((s) => label(s, "skep.volume.copies") === "2" && at(s.Spec, "Mode", "Replicated", "Replicas") !== 0);
    const copy = parts.standby ? standbyState(parts.standby, nodes, now) : wantsStandby ? MISSING_STANDBY : undefined;
    return { ...record, ...parts, ...condition(record, parts, copy, nodes, now) };
  });
}

/** The most serious problem of a volume. A standby is no backup: it also copies mistakes. */
function condition(record: VolumeRecord, { backup, isPreview }: Pick<Volume, "backup" | "isPreview">, copy: State | undefined, nodes: ReadonlyMap<string, Node>, now: number): State {
  if (record.Services.length === 0) return { kind: "off", text: "no service uses it" };
  const holder = nodes.get(record.NodeID);
  if (record.NodeID && holder?.State !== "ready") return { kind: "lost", text: holder ? `its node ${holder.Name} is ${holder.State}` : "its node was removed" };
  if (record.Missing) return { kind: "failed", text: `its files are missing on ${holder?.Name}` };
  if (isPreview) return PREVIEW;
  const saved = backupState(backup, now);
  const states = [{ kind: saved.kind, text: backup ? `backup: ${saved.text}` : "no backup" }, ...(copy ? [{ kind: copy.kind, text: `the standby ${copy.text}` }] : [])];
  return states.find((s) => s.kind === "failed") ?? states.find((s) => s.kind !== "running") ?? { kind: "running", text: "" };
}

export const hasEnded = (move: Move) => move.Step === "done" || move.Step === "cancelled";

/** Describes the current step of a move or a restore, as the command line does. */
export function step(move: Move, node: (id: string) => string): string {
  const [from, to, volumes] = [node(move.From), node(move.To), move.Volumes.join(", ")];
  const service = move.Service ?? "The service";
  if (move.Step === "cancelled") return move.IsRestore ? `Nothing was restored: ${move.Error}` : `${volumes} did not move: ${move.Error}. The files stay on ${from}.`;
  if (move.Step === "done") return move.IsRestore ? `${volumes}: restored on ${to}. Replaced files are kept for a day.` : `${volumes}: moved to ${to}. ${from} keeps its files for a day.`;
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
