// Host names and their certificates in the words of `skep entry ls`. Pure functions.
import { duration, seconds } from "../core/format.ts";
import type { Kind } from "../core/summary.ts";

export interface Host {
  Host: string;
  Path?: string;
  Service: string;
  Tasks: number;
  OwnCertificate?: boolean;
  ExpiresAt?: string | null;
  RenewsAt?: string | null;
  NextAttempt?: string | null;
  Error?: string;
  RedirectsTo?: string | null;
  Wildcard?: string | null;
  Warnings?: string[];
  Failing?: boolean;
}

/** Response of `GET /skep/v1/entry`. */
export interface Entry {
  CA: string;
  Error?: string;
  Hosts: Host[];
  NodeConstraints?: string[];
  Nodes: { Hostname: string; Error?: string }[];
}

export const addressOf = (host: Host) => host.Host + (host.Path && host.Path !== "/" ? host.Path : "");

/** The state of a host name's certificate. `valid` is true if the entry has one that has not expired. */
export function certificate(host: Host, entry: Entry, now: number): { kind: Kind; text: string; valid: boolean } {
  if (host.ExpiresAt) {
    const left = seconds(host.ExpiresAt) - now;
    const renewal = seconds(host.RenewsAt) - now;
    if (left <= 0) return { kind: "failed", text: "expired", valid: false };
    const kind = host.Error ? "waiting" : "running";
    if (host.OwnCertificate) return { kind, text: `own, expires in ${duration(left)}`, valid: true };
    return { kind, text: renewal > 0 ? `valid, renews in ${duration(renewal)}` : `valid for ${duration(left)}, is being renewed`, valid: true };
  }
  if (host.OwnCertificate) return { kind: "failed", text: "own, cannot be read", valid: false };
  if (!entry.CA) return { kind: "waiting", text: "waits for a certificate authority", valid: false };
  return host.Error || entry.Error ? { kind: "failed", text: "waits after an error", valid: false } : { kind: "starting", text: "requested", valid: false };
}

/** Explains the problems of routes and nodes, and what the certificates wait for. */
export function entryProblems(entry: Entry, now: number): string[] {
  if (entry.Hosts.length === 0) return [];
  const notes = entry.Hosts.flatMap((host) => host.Warnings ?? []);
  if (!entry.CA && entry.Hosts.some((host) => !host.OwnCertificate)) {
    notes.push("To get certificates from Let's Encrypt and accept its terms of service: skep entry set --email ADDRESS");
  }
  if (entry.Error) notes.push(`${entry.CA}: ${entry.Error}`);
  for (const host of entry.Hosts) {
    const wait = seconds(host.NextAttempt) - now;
    if (host.Error) notes.push(`${host.Wildcard || host.Host}: ${host.Error}${wait > 0 ? ` (next attempt in ${duration(wait)})` : ""}`);
  }
  if (entry.Nodes.length === 0 && entry.NodeConstraints?.length) notes.push(`No node accepts requests: none has ${entry.NodeConstraints.join(", ")}`);
  for (const node of entry.Nodes) if (node.Error) notes.push(`${node.Hostname}: ${node.Error}`);
  // A host name with several paths has one certificate.
  return [...new Set(notes)];
}

/** Why requests for a host name do not reach its service, as far as the managers know. Empty if nothing is in the way. */
export function obstacle(host: Host, entry: Entry, service: { asleep: boolean; maintenance: boolean; plain: boolean }, now: number): string {
  if (entry.Nodes.every((node) => node.Error)) return "no node accepts requests";
  if (service.maintenance) return "in maintenance";
  if (host.Tasks === 0 && !service.asleep && !host.RedirectsTo) return "no task runs";
  if (host.Failing) return "answers with errors";
  return service.plain || certificate(host, entry, now).valid ? "" : "no valid certificate";
}

/** Line of `GET /skep/v1/entry/logs`. `Duration` is in microseconds. */
export interface LoggedRequest {
  Time: string;
  Client: string;
  Method: string;
  Host: string;
  Path: string;
  Status: number;
  Duration: number;
  Task?: string;
  Node: string;
}

export const hostOf = (address: string) => address.replace(/\/.*/, "");
export const isError = (request: LoggedRequest) => request.Status >= 500;

/** Groups requests by the address that serves them. As in the entry, the longest path wins, and a name wins over a wildcard. */
export function byAddress(requests: readonly LoggedRequest[], addresses: ReadonlySet<string>): Map<string, LoggedRequest[]> {
  const found = new Map<string, LoggedRequest[]>();
  for (const request of requests) {
    const segments = request.Path.split("/");
    const paths = segments.map((_, i) => segments.slice(0, segments.length - i).join("/"));
    const candidates = [request.Host, request.Host.replace(/^[^.]*/, "*")].flatMap((host) => paths.map((path) => host + path));
    const address = candidates.find((one) => addresses.has(one)) ?? request.Host;
    if (!found.has(address)) found.set(address, []);
    found.get(address)?.push(request);
  }
  return found;
}
