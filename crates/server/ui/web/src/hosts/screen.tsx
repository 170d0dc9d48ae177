// Host names of services: their certificates, what stands in the way of requests, maintenance and renewal.
import { useMemo, useState } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { withLabel } from "../actions/spec.ts";
import { change } from "../actions/update.ts";
import { call } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { useStore } from "../core/draw.ts";
import { seconds } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, SEVERITY } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { Copy } from "../parts/copy.tsx";
import { Confirm, confirmAction, openDialog } from "../parts/dialog.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Pending, Stale } from "../parts/pending.tsx";
import { Facts, Title } from "../parts/title.tsx";
import { toast } from "../parts/toast.tsx";
import { MAINTENANCE } from "../service/full.ts";
import { HostLink } from "./link.tsx";
import { byAddress, entryProblems, isError, type Entry } from "./model.ts";
import { Requests, TAIL, useRequests, type RequestLog } from "./requests.tsx";
import { hostHref, isOnlyPlain, useHosts, type HostRow } from "./rows.ts";

/** Errors of this many seconds are counted. */
const RECENT = 3600;

function withErrors(rows: readonly HostRow[], log: RequestLog | undefined): readonly HostRow[] {
  if (!log) return rows;
  const recent = log.requests.filter((r) => now() - seconds(r.Time) < RECENT);
  const errors = byAddress(recent.filter(isError), new Set(rows.map((r) => r.address)));
  const more = log.missing || recent.length >= TAIL ? "+" : "";
  return rows.map((r) => (r.logs === "off" ? r : { ...r, errors: `${errors.get(r.address)?.length ?? 0}${more}` }));
}

const errorCount = (r: HostRow) => parseInt(r.errors ?? "0", 10);
const canRenew = (r: HostRow) => !!r.host?.ExpiresAt && !r.host.OwnCertificate;
const maintain = (r: HostRow) => openDialog(`Maintenance of ${r.service}`, (close) => <Maintenance row={r} close={close} />);
const stateText = (r: HostRow) => r.obstacle || (r.host?.RedirectsTo ? `redirects to ${r.host.RedirectsTo}` : r.asleep ? "sleeps; a request starts it" : isOnlyPlain(r) ? "HTTP only" : "");
const State = ({ row }: { row: HostRow }) => <span class={row.obstacle ? row.kind : "soft"}>{stateText(row)}</span>;
const Certificate = ({ row: { certificate: c } }: { row: HostRow }) => <span class={c && c.kind !== "running" ? c.kind : "soft"}>{c?.text ?? "shown to admins"}</span>;
const RowMark = ({ row }: { row: HostRow }) => <Mark kind={row.kind} label={row.obstacle || (row.certificate?.text ?? "certificate unknown")} />;

const COLUMNS: Column<HostRow>[] = [
  { id: "state", title: "", width: "16px", cell: (r) => <RowMark row={r} />, sort: (r) => SEVERITY.indexOf(r.kind) },
  { id: "name", title: "Host name", width: "minmax(11rem, 3fr)", cell: (r) => <b><HostLink address={r.address} plain={isOnlyPlain(r)} /></b>, sort: (r) => r.address },
  { id: "service", title: "Service", width: "minmax(8rem, 2fr)", drop: 1, cell: (r) => <a href={href("services", r.service)}>{r.service}</a>, sort: (r) => r.service },
  { id: "tasks", title: "Tasks", width: "3.5rem", right: true, drop: 2, cell: (r) => r.host?.Tasks },
  { id: "errors", title: "Errors, 1 h", width: "5.5rem", right: true, first: -1, drop: 1, cell: (r) => <span class={errorCount(r) > 0 ? "failed" : "faint"}>{r.errors ?? "–"}</span>, sort: errorCount },
  { id: "condition", title: "State", width: "minmax(8rem, 2fr)", cell: (r) => <State row={r} />, sort: stateText },
  { id: "certificate", title: "Certificate", width: "minmax(11rem, 3fr)", cell: (r) => <Certificate row={r} />, sort: (r) => r.host?.ExpiresAt ?? "" },
];

const ACTIONS: RowAction<HostRow>[] = [
  { key: "m", label: "maintenance", run: maintain },
  { key: "r", label: "renew", run: renew, when: canRenew },
];

export function Hosts() {
  const { value, error, entry } = useHosts();
  const log = useRequests(value?.length ? "" : undefined);
  const rows = useMemo(() => new Map(withErrors(value ?? [], log.error ? undefined : log.value).map((r) => [`${r.address} ${r.service}`, r])), [value, log.value, log.error]);
  if (!value) return <Pending error={error} />;
  return (
    <>
      <Stale error={error} />
      <Problems entry={entry} />
      <List
        name="host names" rows={rows} version={0} columns={COLUMNS} sort="name" urgent={(r) => bad(r.kind)} actions={mayChange() ? ACTIONS : []}
        href={hostHref} label={(r) => `Details of ${r.address}`}
        fields={(r) => ({ name: r.address, service: r.service, state: bad(r.kind) ? "bad" : "ok" })} hint="Filter: name, service:web, state:bad"
        small={(r) => <><span class="line1"><RowMark row={r} /><b>{r.address}</b>{errorCount(r) > 0 && <span class="failed">errors: {r.errors}</span>}</span><span class="line2">{r.service} · {r.obstacle ? <State row={r} /> : <Certificate row={r} />}</span></>}
        empty={<><h2>No service has a host name</h2><p>To add one:</p><Copy text="skep service update --label-add skep.host=app.example.com SERVICE" /></>}
      />
    </>
  );
}

function Problems({ entry }: { entry: Entry | undefined }) {
  const notes = entry ? entryProblems(entry, now()) : [];
  return notes.length > 0 ? <ul class="notice bad d-notes" aria-label="Problems" tabIndex={0}>{notes.map((note, i) => <li key={i}>{note}</li>)}</ul> : null;
}

export function HostScreen({ address }: { address: string }) {
  useStore("Managers");
  const { value, error, entry } = useHosts();
  const addresses = useMemo(() => new Set(value?.map((r) => r.address)), [value]);
  if (!value) return <Pending error={error} />;
  const row = value.find((r) => r.address === address);
  if (!row) return <div class="empty"><h1>No service has the host name {address}</h1><p><a href={href("hosts")}>All host names</a></p></div>;
  return (
    <>
      <Stale error={error} />
      <Title kind={row.kind} state={row.obstacle || (row.certificate?.text ?? "certificate unknown")} name={address} note={stateText(row)}>
        {isAdmin() && (
          <fieldset class="buttons d-below" disabled={!mayChange()} aria-label="Actions">
            <button type="button" onClick={() => maintain(row)}>{row.maintenance ? "End" : "Begin"} maintenance…</button>
            <button type="button" disabled={!canRenew(row)} onClick={() => renew(row)}>Renew…</button>
          </fieldset>
        )}
      </Title>
      <Facts facts={[["Site", <HostLink address={address} plain={isOnlyPlain(row)} />], ["Service", <a href={href("services", row.service)}>{row.service}</a>], ["Tasks", row.host?.Tasks], ["Certificate", <Certificate row={row} />]]} />
      <Problems entry={entry && row.host && { ...entry, Hosts: [row.host] }} />
      <Requests address={address} addresses={addresses} service={row.service} logs={row.logs} />
    </>
  );
}

function renew({ host }: HostRow): void {
  const name = host?.Host ?? "";
  confirmAction({
    title: `Renew the certificate of ${name}?`,
    label: "Renew",
    command: skep("entry", "renew", name),
    children: <p>The certificate and its private key are replaced. The former certificate is not revoked.</p>,
    run: async () => {
      await call("POST", "/skep/v1/entry/renew", { Hosts: [name] });
      refresh();
      toast(`A new certificate for ${name} is requested.`);
    },
  });
}

function Maintenance({ row, close }: { row: HostRow; close: () => void }) {
  // No config is chosen in advance: its contents become public.
  const [config, setConfig] = useState("");
  const run = async () => {
    await change(row.service, (spec) => withLabel(spec, MAINTENANCE, config));
    refresh();
    toast(`The maintenance of ${row.service} has ${config ? "begun" : "ended"}.`);
  };
  if (row.maintenance) {
    return (
      <Confirm title={`End the maintenance of ${row.service}?`} label="End maintenance" close={close} run={run} command={skep("service", "update", "--label-rm", MAINTENANCE, row.service)}>
        <p>Requests reach the service again.</p>
      </Confirm>
    );
  }
  return (
    <Confirm
      title={`Begin maintenance of ${row.service}?`} label="Begin maintenance" close={close} run={run} disabled={!config}
      command={skep("service", "update", "--label-add", `${MAINTENANCE}=${config || "CONFIG"}`, row.service)}
    >
      <p>All requests for the host names of {row.service} get status 503 with the contents of a config. The containers continue to run.</p>
      <label class="field"><span>Config with the page</span>
        <select value={config} onChange={(e) => setConfig(e.currentTarget.value)}>
          <option value="">Choose…</option>
          {[...store.Configs.values()].map((c) => <option key={c.ID} value={c.Name}>{c.Name}</option>)}
        </select>
      </label>
      <p class="soft">To create one: <code>skep config create maintenance page.html</code></p>
    </Confirm>
  );
}
