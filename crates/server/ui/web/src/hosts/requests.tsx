// The logged requests for host names, as `skep entry logs` lists them.
import { useMemo } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { stream } from "../core/api.ts";
import { withNames } from "../core/errors.ts";
import { usePolled, type Polled, type Reader } from "../core/polled.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { List, type Column } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Pending, Stale } from "../parts/pending.tsx";
import { byAddress, hostOf, isError, type LoggedRequest } from "./model.ts";

/** Each node sends this many requests, of which the manager returns the latest. */
export const TAIL = 500;

export interface RequestLog {
  /** Oldest first. */
  requests: LoggedRequest[];
  /** Names the nodes whose requests are missing. */
  missing: string;
}

/** Following the log would send every request of a busy site to the browser. */
const READER: Reader<RequestLog> = {
  pause: 5_000,
  read: async (path, signal) => {
    const log: RequestLog = { requests: [], missing: "" };
    await stream(path, (value) => {
      const line = value as LoggedRequest | { Error: string };
      if ("Error" in line) log.missing = line.Error;
      else log.requests.push(line);
    }, signal);
    return log;
  },
};

/** The latest requests for a host name, or for all. They contain the addresses of clients, so the managers refuse them to viewers. */
export function useRequests(host: string | undefined): Polled<RequestLog> {
  return usePolled(isAdmin() && host !== undefined ? `/skep/v1/entry/logs?tail=${TAIL}&host=${encodeURIComponent(host)}` : undefined, READER);
}

const took = ({ Duration }: LoggedRequest) => (Duration < 1e7 ? `${(Duration / 1000).toFixed(Duration < 1e4 ? 1 : 0)} ms` : `${Math.round(Duration / 1e6)} s`);
const target = (r: LoggedRequest) => `${r.Method} ${r.Host}${r.Path}`;
const Status = ({ request: r }: { request: LoggedRequest }) => <><Mark kind={isError(r) ? "failed" : r.Status >= 400 ? "waiting" : "done"} label="" /> {r.Status}</>;

const COLUMNS: Column<LoggedRequest>[] = [
  { id: "time", title: "Time", width: "6rem", first: -1, cell: (r) => <Ago time={r.Time} />, sort: (r) => r.Time },
  { id: "status", title: "Status", width: "4rem", first: -1, cell: (r) => <Status request={r} />, sort: (r) => r.Status },
  { id: "request", title: "Request", width: "minmax(12rem, 5fr)", cell: (r) => <span title={target(r)}>{target(r)}</span>, sort: (r) => r.Path },
  { id: "took", title: "Took", width: "5rem", right: true, first: -1, cell: took, sort: (r) => r.Duration },
  { id: "task", title: "Task", width: "minmax(7rem, 1fr)", drop: 1, cell: (r) => r.Task ?? <span class="faint">none</span>, sort: (r) => r.Task ?? "" },
  { id: "node", title: "Entry node", width: "minmax(6rem, 1fr)", drop: 3, cell: (r) => r.Node, sort: (r) => r.Node },
  { id: "client", title: "Client", width: "minmax(8rem, 1fr)", drop: 2, cell: (r) => r.Client, sort: (r) => r.Client },
];

/** `addresses` are those of all services, and `logs` is the label `skep.host.log`. */
export function Requests({ address, addresses, service, logs }: { address: string; addresses: ReadonlySet<string>; service: string; logs: string }) {
  // The nodes select only by an exact name.
  const { value, error } = useRequests(address.startsWith("*") ? "" : hostOf(address));
  const rows = useMemo(() => new Map(byAddress(value?.requests ?? [], addresses).get(address)?.map((r) => [`${r.Time} ${r.Node}`, r])), [value, address, addresses]);
  if (!isAdmin()) return <div class="empty"><p class="soft">Only admins see requests.</p></div>;
  if (!value) return <Pending error={error} />;
  const scope = logs === "all" ? "" : logs === "off" ? "The log is turned off." : "Only errors are logged.";
  return (
    <>
      <Stale error={error} />
      {value.missing && <p class="notice d-break" role="note">{withNames(value.missing, store.Nodes)}</p>}
      <List
        name="requests" rows={rows} version={0} columns={COLUMNS} sort="-time" hint="Filter: path, status:502" tools={<span class="soft">{scope}</span>}
        fields={(r) => ({ name: target(r), status: String(r.Status), task: r.Task ?? "", node: r.Node, client: r.Client })}
        small={(r) => <><span class="line1"><Status request={r} /><b>{r.Method} {r.Path}</b></span><span class="line2"><Ago time={r.Time} /> · {took(r)} · {r.Task ?? "no task"} · {r.Client}</span></>}
        empty={<><h2>No logged requests</h2>{scope && <><p>{scope} To log all requests:</p><Copy text={skep("service", "update", "--label-add", "skep.host.log=all", service)} /></>}</>}
      />
    </>
  );
}
