// The table of applications. Its rows grow with their texts, so it shows only the first ones.
import { useStore, useThrottled } from "../core/draw.ts";
import { count } from "../core/format.ts";
import { usePolled } from "../core/polled.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import { href } from "../core/url.ts";
import { HostLink } from "../hosts/link.tsx";
import { hostHref, isOnlyPlain, useHosts } from "../hosts/rows.ts";
import { Ago, useNow } from "../parts/ago.tsx";
import { Mark } from "../parts/mark.tsx";
import { ProblemLines } from "../parts/problems.tsx";
import { PreviewNote, useData, useServices } from "../service/traits.tsx";
import { PREVIEW } from "../volumes/model.ts";
import { useVolumes } from "../volumes/rows.ts";
import { applications, outcome, safety, type Application, type ListedStack } from "./model.ts";

/** The lists of stacks and services have the others. */
const MAX_ROWS = 30;
/** Host names, ports or risks in a cell. */
const MAX_ITEMS = 3;
const COLUMNS = ["Application", "Addresses", "Version", "Last deploy", "Data"];

export function useApplications() {
  const version = useStore("Services", "Tasks");
  const now = useNow();
  const [hosts, volumes, stacks] = [useHosts(), useVolumes(), usePolled<ListedStack[]>("/skep/v1/stacks")];
  const [services, data] = [useServices().value, useData().value?.Services];
  // An earlier good answer must not hide that the present one is unknown.
  const sources = { services, data, hosts: hosts.value, volumes: volumes.error ? undefined : volumes.value, stacks: stacks.error ? undefined : stacks.value };
  const all = useThrottled(() => applications(store, sources, now), version, [...Object.values(sources), Math.floor(now)]);
  return { all, now, hasData: !!sources.volumes, error: stacks.error || volumes.error || hosts.error };
}

export function Applications() {
  const { all, now, hasData, error } = useApplications();
  return (
    <section class="applications">
      <div role="table" aria-label="Applications">
        <div role="row" class="columns">{COLUMNS.map((title) => <div key={title} role="columnheader">{title}</div>)}</div>
        {all.slice(0, MAX_ROWS).map((a) => <Row key={`${a.isStack} ${a.name}`} application={a} now={now} hasData={hasData} error={error} />)}
      </div>
      <p class="others">
        {all.length > MAX_ROWS && <span>{(all.length - MAX_ROWS).toLocaleString("en")} more:</span>}
        <a href={href("stacks")}>All stacks</a>
        <a href={href("services")}>All services</a>
        <a href={href("volumes")}>Protection and volumes</a>
        {isAdmin() && <a href={href("keys")}>Keys of pipelines</a>}
      </p>
    </section>
  );
}

function Row({ application: a, now, hasData, error }: { application: Application; now: number; hasData: boolean; error: string | undefined }) {
  const link = href(a.isStack ? "stacks" : "services", a.name);
  const { Current, Latest, Errors = [] } = a.deploys ?? {};
  const unknown = <span class="faint" title={error}>{error ? "unknown" : "…"}</span>;
  const result = Latest && outcome(Latest);
  return (
    <div role="row" class="application" aria-label={a.name}>
      <div role="rowheader">
        <Mark kind={a.kind} />
        <div>
          <a href={link}><b>{a.name}</b></a>
          <p class="faint">{a.isStack ? count(a.services.length, "service") : "no stack"}{a.target > 0 && `, ${a.running} of ${count(a.target, "task")}`}</p>
          <PreviewNote services={a.services} />
        </div>
      </div>
      <div role="cell" data-title="Addresses"><div><Addresses application={a} /></div></div>
      <div role="cell" data-title="Version">
        {!a.isStack ? <div>{a.services[0]?.Image}</div> : !a.deploys ? unknown : !Current ? <span class="faint">none yet</span> : (
          <div><a href={`${link}?tab=history`}>version {Current.Number}</a> {Current.Commit && <p class="faint">{Current.Commit}</p>}</div>
        )}
      </div>
      <div role="cell" data-title="Last deploy">
        {!a.isStack ? <span class="faint">–</span> : !a.deploys ? unknown : Latest && result && (
          <div>
            <a class={result.kind === "off" ? "soft" : result.kind} href={`${link}?tab=${Latest.State ? "deploy" : "history"}`}>{result.text}</a> <Ago time={Latest.Time} />
            {Latest.Author && <p class="faint">by {Latest.Author}</p>}
          </div>
        )}
      </div>
      <div role="cell" data-title="Data">{hasData ? <div><Data application={a} now={now} /></div> : unknown}</div>
      {(a.problems.length > 0 || Errors.length > 0) && (
        <div role="cell" class="findings">
          {a.problems.length > 0 && <ProblemLines list={a.problems} />}
          {Errors[0] && <p class="lines"><Mark kind="failed" label="" /><span>The deploy failed: {Errors[0]} <span class="links"><a href={`${link}?tab=deploy`}>steps</a></span></span></p>}
        </div>
      )}
    </div>
  );
}

function Addresses({ application: { hosts, ports } }: { application: Application }) {
  if (hosts.length + ports.length === 0) return <span class="faint">none</span>;
  const shown = hosts.toSorted((a, b) => Number(!a.obstacle) - Number(!b.obstacle)).slice(0, MAX_ITEMS);
  return (
    <>
      {shown.map((h) => <p key={`${h.address} ${h.service}`}><HostLink address={h.address} plain={isOnlyPlain(h)} /> {h.obstacle && <a class={h.kind === "failed" ? "failed" : "waiting"} href={hostHref(h)}>{h.obstacle}</a>}</p>)}
      {hosts.length > MAX_ITEMS && <p><a href={href("hosts")}>{hosts.length - MAX_ITEMS} more</a></p>}
      {ports.length > 0 && (
        <p class="soft">{ports.length > 1 ? "ports" : "port"} {ports.slice(0, MAX_ITEMS).join(", ")} {ports.length > MAX_ITEMS && <a href={`${href("networks")}?tab=ports`}>and {ports.length - MAX_ITEMS} more</a>}</p>
      )}
    </>
  );
}

function Data({ application: { volumes, risks }, now }: { application: Application; now: number }) {
  const kept = volumes.filter((v) => !v.IsPreview);
  if (risks.length === 0 && kept.length === 0) return <span class="faint">{volumes.length > 0 ? PREVIEW.text : "no volumes"}</span>;
  if (risks.length === 0) return <><a class="running" href={href("volumes")}>safe</a><p class="faint">{safety(kept, now)}</p></>;
  return (
    <>
      {risks.slice(0, MAX_ITEMS).map((r) => <p key={r.volume ?? r.name}>{r.volume ? <a href={href("volumes", r.volume)}>{r.name}</a> : r.name}: <span class={r.kind}>{r.text}</span></p>)}
      {risks.length > MAX_ITEMS && <p><a href={href("volumes")}>{risks.length - MAX_ITEMS} more</a></p>}
    </>
  );
}
