// The host names of all services, each with its state.
import { useMemo } from "preact/hooks";
import { now } from "../core/clock.ts";
import { usePolled, type Polled } from "../core/polled.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import type { Kind } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { hostsOf, label, MAINTENANCE, nameOf, type FullService } from "../service/full.ts";
import { useServices } from "../service/traits.tsx";
import { addressOf, certificate, obstacle, type Entry, type Host } from "./model.ts";

export interface HostRow {
  address: string;
  service: string;
  kind: Kind;
  /** Why requests do not reach the service. */
  obstacle: string;
  asleep: boolean;
  maintenance: boolean;
  /** True if requests without TLS are answered. */
  plain: boolean;
  /** The label `skep.host.log`. */
  logs: string;
  /** Number of recent errors. It ends with `+` if the known requests do not cover the whole time, or all nodes. */
  errors?: string;
  /** Absent for viewers. */
  host?: Host;
  certificate?: { kind: Kind; text: string; valid: boolean };
}

function rowsOf(services: readonly FullService[], entry: Entry | undefined): HostRow[] {
  const byName = new Map(services.map((s) => [nameOf(s), s]));
  const stateOf = (s: FullService | undefined) => ({ asleep: !!s?.Scale?.Asleep, maintenance: !!label(s, MAINTENANCE), plain: label(s, "skep.host.plain") === "allow", logs: label(s, "skep.host.log") });
  if (entry) {
    return entry.Hosts.map((host) => {
      const state = stateOf(byName.get(host.Service));
      const found = certificate(host, entry, now());
      const text = obstacle(host, entry, state, now());
      const kind = state.maintenance ? "waiting" : text && (found.valid || host.Tasks === 0 && !state.asleep) ? "failed" : found.kind;
      return { address: addressOf(host), service: host.Service, kind, obstacle: text, ...state, host, certificate: found };
    });
  }
  return services.flatMap((s) => hostsOf(s).map((address): HostRow => {
    const state = stateOf(s);
    const text = state.maintenance ? "in maintenance" : !state.asleep && store.summary(s.ID).running === 0 ? "no task runs" : "";
    return { address, service: nameOf(s), kind: state.maintenance ? "waiting" : text ? "failed" : "off", obstacle: text, ...state };
  }));
}

/** All host names. The managers refuse the state of the entry to viewers, who get the host names in the labels of services. */
export function useHosts(): Polled<HostRow[]> & { entry: Entry | undefined } {
  const services = useServices();
  const entry = usePolled<Entry>(isAdmin() ? "/skep/v1/entry" : undefined);
  const value = useMemo(() => (services.value && (entry.value || !isAdmin()) ? rowsOf(services.value, entry.value) : undefined), [services.value, entry.value]);
  return { value, error: entry.error ?? services.error ?? "", entry: entry.value };
}

export const hostHref = (r: HostRow) => href("hosts", ...r.address.split("/"));
export const isOnlyPlain = (r: HostRow) => r.plain && r.certificate?.valid === false;
