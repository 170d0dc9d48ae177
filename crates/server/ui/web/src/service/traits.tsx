// Host names, schedule, autoscaling, backups and end of a service in one line, for lists and headings.
import { get } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { usePolled, type Polled } from "../core/polled.ts";
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { href } from "../core/url.ts";
import { HostLink } from "../hosts/link.tsx";
import { backupState, standbyState, type DataReport } from "../volumes/model.ts";
import { ending, hostsOf, isWatching, nameOf, scaleRange, traits, type FullService } from "./full.ts";

/** More host names do not fit in a line. */
const MAX_HOSTS = 3;

const indexes = new WeakMap<FullService[], Map<string, FullService>>();

export const useServices = (): Polled<FullService[]> => usePolled("/services");
export const useData = (): Polled<DataReport> => usePolled("/skep/v1/swarm/data");
export const useService = (id: string): FullService | undefined => usePolled<FullService>(`/services/${id}`, { read: get, pause: 2_000, isSmall: true }).value;
export const nodeName = (id: string): string => store.Nodes.get(id)?.Name ?? "a removed node";

/** For a row of a list. All rows share one request. `fallback` is shown if the service has no such facts. */
export function ListedTraits({ id, fallback }: { id: string; fallback?: string | undefined }) {
  const all = useServices().value;
  if (all && !indexes.has(all)) indexes.set(all, new Map(all.map((s) => [s.ID, s])));
  return <Traits service={all && indexes.get(all)?.get(id)} fallback={fallback} />;
}

export function Traits({ service, fallback }: { service: FullService | undefined; fallback?: string | undefined }) {
  const report = useData().value;
  if (!service) return <>{fallback}</>;
  const data = report?.Services.find((one) => one.Name === nameOf(service));
  const hosts = hostsOf(service);
  const backups = (data?.Backups ?? []).map((backup) => ({ ...backupState(backup, now()), of: "backup:" }));
  const standbys = (data?.Standbys ?? []).map((standby) => ({ ...standbyState(standby, nodeName), of: "standby" }));
  const worst = [backups, standbys].flatMap((all) => all.find((state) => state.kind !== "running") ?? all[0] ?? []);
  const note = (state: (typeof worst)[number]) => <span class={state.kind === "running" ? undefined : state.kind}>{state.of} {state.text.replace(" is up to date", "")}</span>;
  // A list may have no room for the last ones.
  const parts = [
    ...worst.filter((state) => state.kind !== "running").map(note),
    ...hosts.slice(0, MAX_HOSTS).map((host) => <HostLink address={host} />),
    ...(hosts.length > MAX_HOSTS ? [<a href={href("hosts")}>{hosts.length - MAX_HOSTS} more</a>] : []),
    ...traits(service, now()),
    ...worst.filter((state) => state.kind === "running").map(note),
  ];
  if (parts.length === 0) return <>{fallback}</>;
  return <span class="soft">{parts.map((part, i) => <span key={i}>{i > 0 && " · "}{part}</span>)}</span>;
}

/** Address and end of a stack that is a preview. */
export function PreviewNote({ services }: { services: readonly Service[] }) {
  const ids = new Set(services.map((s) => s.ID));
  const own = (useServices().value ?? []).filter((s) => ids.has(s.ID));
  const end = own.map((s) => ending(s, now())).find(Boolean);
  const [host] = own.flatMap(hostsOf);
  return end ? <span class="soft">preview{host && <> at <HostLink address={host} /></>}, {end}</span> : null;
}

/** A warning for the dialog Scale. */
export function ScaleNote({ id }: { id: string }) {
  const service = useService(id);
  if (!service || !scaleRange(service) || isWatching(service)) return null;
  return <p class="waiting" role="note">Autoscaling keeps this service at {scaleRange(service)}, so the load determines the number. To change the range, set the labels skep.scale.min and skep.scale.max.</p>;
}
