// A service with the fields that Skep adds to Docker's, and these fields in words. Pure functions.
import { duration, seconds } from "../core/format.ts";
import { at, text, type Inspected } from "../actions/spec.ts";

export interface Run {
  DueAt: string;
  /** End of a series of missed or skipped runs. */
  Until?: string;
  Reason: string;
  Outcome: string;
  StartedAt?: string;
  EndedAt?: string;
}

/** A move or a restore. `Service` and `Sent` are only in the responses of `/skep/v1/volumes/NAME/move`. */
export interface Move {
  ID: string;
  Volumes: string[];
  From: string;
  To: string;
  Step: string;
  Since?: string;
  Size?: number | null;
  Sent?: number | null;
  Service?: string;
  Error?: string | null;
  IsRestore?: boolean;
}

export interface Scale {
  Asleep?: boolean;
  Changes?: { At: string; From: number; To: number; Cause: string }[];
  Reduction?: { At: string; Replicas: number; Cause: string };
  Note?: { Reason: string; Replicas?: number; Cause?: string; Since?: string };
}

export interface FullService extends Inspected {
  Schedule?: { Runs?: Run[]; NextRun?: string; StuckSince?: string };
  Scale?: Scale;
  /** The reasons why the settings of the swarm give it no standby, or no backups. */
  Protection?: { NoStandby: string | null; Tie: string | null; NoBackups: string | null };
  VolumeMove?: Move;
}

export const PAUSE = "skep.schedule.pause";
export const MAINTENANCE = "skep.host.pause";
/** Labels whose value is the name of a secret or config. */
const FILE_LABELS = { Secrets: ["skep.backup.secret", "skep.host.certificate", "skep.host.auth"], Configs: [MAINTENANCE] };
/** Targets of autoscaling, by the end of their label. */
const TARGETS = { cpu: "CPU", memory: "memory", connections: "connections", accepts: "new connections per second", each: "value" };

export const nameOf = (service: Inspected) => text(service.Spec["Name"]);

export function label(service: Inspected | undefined, name: string): string {
  return text(at(service?.Spec, "Labels", name) ?? at(service, "Protection", "Labels", name)).trim();
}

/** Returns the services whose labels name a secret or config, by the name of the latter. */
export function labelUsers(services: readonly Inspected[], table: keyof typeof FILE_LABELS): Map<string, { id: string; label: string }[]> {
  const found = new Map<string, { id: string; label: string }[]>();
  for (const service of services) {
    for (const key of FILE_LABELS[table]) {
      const name = label(service, key);
      if (name) found.set(name, [...(found.get(name) ?? []), { id: service.ID, label: key }]);
    }
  }
  return found;
}

/** The host names in the label `skep.host`, each with its path. */
export function hostsOf(service: Inspected): string[] {
  return label(service, "skep.host").split(/[,\s]+/).filter(Boolean);
}

export function isPaused(service: Inspected): boolean {
  return /^(true|yes|on|1)$/i.test(label(service, PAUSE));
}

/** When a job runs next. */
export function nextRun(service: FullService, now: number): string {
  const next = service.Schedule?.NextRun;
  const after = label(service, "skep.schedule.after");
  if (next) return `next run in ${duration(seconds(next) - now)}`;
  if (isPaused(service)) return "the schedule is paused";
  return after ? `runs when all of these jobs have succeeded again: ${after}` : "no next run";
}

/** `1 to 8 tasks`, or an empty text without autoscaling. */
export function scaleRange(service: Inspected | undefined): string {
  const max = label(service, "skep.scale.max");
  return max && `${label(service, "skep.scale.min") || 1} to ${max} tasks`;
}

/** `CPU 0.7, connections 100`. */
export function scaleTargets(service: Inspected): string {
  const targets = Object.entries(TARGETS).map(([key, word]) => [word, label(service, `skep.scale.${key}`)]);
  return targets.filter(([, value]) => value).map(([word, value]) => `${word} ${value}${value?.endsWith("%") ? " of its reservation or limit" : ""}`).join(", ");
}

/** True if autoscaling only reports what it would do. */
export const isWatching = (service: Inspected) => label(service, "skep.scale.mode") === "watch";

/** When the managers remove a service, or an empty text. */
export function ending(service: Inspected, now: number): string {
  const end = seconds(label(service, "skep.expires"));
  if (!end) return "";
  return end > now ? `ends in ${duration(end - now)}` : "ends within minutes";
}

/** Short facts for lists and headings, without the host names. */
export function traits(service: FullService, now: number): string[] {
  const range = scaleRange(service);
  return [
    label(service, MAINTENANCE) && "in maintenance",
    service.Scale?.Asleep ? "sleeps" : "",
    range && `${isWatching(service) ? "would scale" : "scales"} from ${range}`,
    service.Schedule ? nextRun(service, now) : "",
    ending(service, now),
  ].filter(Boolean);
}
