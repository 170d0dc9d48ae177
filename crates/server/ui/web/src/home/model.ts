// Applications: each stack, and each service without one, with its addresses, its deploys and the state of its data. Pure functions.
import { compare } from "../core/filter.ts";
import { count, duration, seconds } from "../core/format.ts";
import { serviceProblem, type Problem } from "../core/problems.ts";
import type { Service } from "../core/rows.ts";
import type { Store } from "../core/store.ts";
import { bad, SEVERITY, type Kind } from "../core/summary.ts";
import type { HostRow } from "../hosts/rows.ts";
import type { FullService } from "../service/full.ts";
import { problemState, volumeTitle, type ServiceData, type State, type Volume } from "../volumes/model.ts";

/** A deploy without its services. */
export interface Version {
  Number: number;
  Time: string;
  /** Empty if a client has changed the services one by one. */
  State: string;
  Author?: string;
  Commit?: string;
  Restores?: number;
}

/** Row of `GET /skep/v1/stacks`. */
export interface ListedStack {
  Name: string;
  Current: Version | null;
  Latest: Version | null;
  Errors: string[];
}

/** Data that need attention. `volume` is absent for a mount without a record. */
export interface Risk extends State {
  name: string;
  volume?: string;
}

export interface Application {
  name: string;
  isStack: boolean;
  /** The worst state of its services, host names and last deploy, or of data that have failed. */
  kind: Kind;
  services: Service[];
  /** Tasks without those of jobs. */
  running: number;
  target: number;
  problems: Problem[];
  hosts: HostRow[];
  ports: string[];
  deploys: ListedStack | undefined;
  volumes: Volume[];
  risks: Risk[];
}

export interface Sources {
  hosts?: readonly HostRow[] | undefined;
  volumes?: readonly Volume[] | undefined;
  data?: readonly ServiceData[] | undefined;
  stacks?: readonly ListedStack[] | undefined;
  services?: readonly FullService[] | undefined;
}

/** Seconds without readings after which autoscaling has failed, as in `skep why`. */
const BLIND = 60;

const bySeverity = (a: { kind: Kind }, b: { kind: Kind }) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind);
const DEPLOY_KINDS: Record<string, Kind> = { running: "starting", reverting: "failed", failed: "failed" };

/** The volumes that need attention, and the mounts without a record. The most serious ones come first. */
export function risks(volumes: readonly Volume[], services: readonly ServiceData[]): Risk[] {
  const mounts = new Map(services.flatMap((s) => s.Unrecorded).map((problem) => [problem.Object, problem]));
  return [
    ...volumes.filter((v) => bad(v.kind)).map((v): Risk => ({ kind: v.kind, name: volumeTitle(v), volume: v.Name, text: v.text })),
    ...[...mounts].map(([name, problem]): Risk => ({ ...problemState(problem), name })),
  ].sort(bySeverity);
}

/** All applications. Those that need attention come first, then the stacks. */
export function applications(store: Store, { hosts = [], volumes = [], data = [], stacks = [], services = [] }: Sources, now: number): Application[] {
  const deploys = new Map(stacks.map((stack) => [stack.Name, stack]));
  const [byKey, byService] = [new Map<string, Application>(), new Map<string, Application>()];
  for (const service of store.Services.values()) {
    // A stack and a service can have the same name.
    const key = service.Stack ? `stack ${service.Stack}` : service.ID;
    const application = byKey.get(key) ?? {
      name: service.Stack ?? service.Name, isStack: !!service.Stack, kind: "off", services: [], running: 0, target: 0, problems: [], hosts: [], ports: [],
      deploys: deploys.get(service.Stack ?? ""), volumes: [], risks: [],
    };
    application.services.push(service);
    byKey.set(key, application);
    byService.set(service.Name, application);
  }
  for (const host of hosts) byService.get(host.service)?.hosts.push(host);
  for (const volume of volumes) for (const user of new Set(volume.Services.map((name) => byService.get(name)))) user?.volumes.push(volume);
  for (const { ID, Scale } of services) {
    const [service, note] = [store.Services.get(ID), Scale?.Note];
    if (!service || note?.Reason !== "no-readings" || now - seconds(note.Since) < BLIND) continue;
    const text = `autoscaling has had no readings for ${duration(now - seconds(note.Since))}${note.Cause ? `: ${note.Cause}` : ""}`;
    byService.get(service.Name)?.problems.push({ kind: "waiting", subject: { service }, text });
  }
  const all = [...byKey.values()];
  const byName = new Map(data.map((service) => [service.Name, service]));
  for (const application of all) complete(application, application.services.flatMap((s) => byName.get(s.Name) ?? []), store, now);
  const rank = (a: Application) => (bad(a.kind) ? SEVERITY.indexOf(a.kind) : SEVERITY.length + (a.risks.length > 0 ? 0 : 1));
  return all.sort((a, b) => rank(a) - rank(b) || Number(b.isStack) - Number(a.isStack) || compare(a.name, b.name));
}

function complete(application: Application, data: readonly ServiceData[], store: Store, now: number): void {
  const kinds: Kind[] = [DEPLOY_KINDS[application.deploys?.Latest?.State ?? ""] ?? "off", ...application.problems.map((problem) => problem.kind)];
  for (const service of application.services) {
    const summary = store.summary(service.ID);
    const problem = serviceProblem(service, summary, now);
    if (problem) application.problems.push(problem);
    // A task that has waited only for a moment is starting.
    kinds.push(bad(summary.kind) && !problem ? "starting" : summary.kind);
    application.ports.push(...(service.Ports ?? []).filter((port) => port.includes(":")).map((port) => port.replace(/:\d+(\/tcp)?/, "")));
    if (service.Mode?.endsWith("job")) continue;
    application.running += summary.running;
    application.target += summary.target;
  }
  application.problems.sort(bySeverity);
  application.risks = risks(application.volumes, data);
  kinds.push(...application.hosts.filter((host) => host.obstacle).map((host) => (bad(host.kind) ? host.kind : "waiting")));
  // A missing backup is a choice, which the column of the data shows. A failed one is a fault.
  kinds.push(...application.risks.map((risk) => risk.kind).filter((kind) => kind !== "waiting"));
  application.kind = SEVERITY.find((kind) => kinds.includes(kind)) ?? "off";
}

/** The result of a deploy in a word. */
export function outcome({ State, Restores }: Version): State {
  const words: Record<string, string> = { running: "in progress", reverting: "failed, rolling back", failed: "failed", succeeded: Restores ? `version ${Restores} restored` : "succeeded" };
  // The managers know no result for changes that a client has made one by one.
  return { kind: DEPLOY_KINDS[State] ?? (State ? "running" : "off"), text: words[State] ?? "changed" };
}

/** Describes volumes that need no attention. The oldest backup decides how much a restore would lose. */
export function safety(volumes: readonly Volume[], now: number): string {
  const age = duration(now - Math.min(...volumes.map((v) => (v.Backup?.IsUnchanged ? now : seconds(v.Backup?.Time ?? undefined)))));
  const standbys = volumes.filter((v) => v.Standby).length;
  const copies = standbys === 0 ? "no standby" : standbys === volumes.length ? "standby up to date" : `${standbys} with a standby`;
  return `${count(volumes.length, "volume")}, backed up ${age} ago, ${copies}`;
}
