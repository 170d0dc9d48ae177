// One service: its condition, actions, and tabs for tasks, runs, logs, explanation, spec, charts and autoscaling.
import "../details.css";
import { useStore } from "../core/draw.ts";
import { useKeys } from "../core/keys.ts";
import type { Service } from "../core/rows.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { go, href, setParams } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { openDialog } from "../parts/dialog.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { Title } from "../parts/title.tsx";
import { useNarrow } from "../parts/virtual.tsx";
import { News, Replicas } from "../screens/services.tsx";
import { canScale, removeService, restartService, rollBack, scaleService, updateImage } from "../actions/service.tsx";
import { ServiceLoad } from "../charts/load.tsx";
import { LogView } from "../logs/view.tsx";
import { isPaused, scaleRange, type FullService } from "./full.ts";
import { pauseSchedule, runNow, Runs } from "./runs.tsx";
import { Scaling } from "./scaling.tsx";
import { Spec } from "./spec.tsx";
import { Tasks } from "./tasks.tsx";
import { Traits, useService } from "./traits.tsx";
import { Trouble } from "./trouble.tsx";
import { Why } from "./why.tsx";

/** Tabs and the keys that open them. */
const KEYS: readonly [key: string, tab: string, title: string][] = [["t", "", "tasks"], ["l", "logs", "logs"], ["w", "why", "why"], ["p", "spec", "spec"], ["h", "charts", "charts"]];

const isJob = (service: Service) => !!service.Mode?.endsWith("job");

export function findService(name: string): Service | undefined {
  const byId = store.Services.get(name);
  if (byId) return byId;
  for (const service of store.Services.values()) if (service.Name === name) return service;
  return undefined;
}

export function ServiceScreen({ name }: { name: string }) {
  useStore("Services", "Tasks");
  const service = findService(name);
  if (!service) {
    return (
      <div class="empty">
        <h1>There is no service {name}</h1>
        <p class="soft">It may have been removed. <a href={href("services")}>All services</a></p>
      </div>
    );
  }
  return <Details key={service.ID} service={service} />;
}

function Details({ service }: { service: Service }) {
  const change = mayChange();
  const full = useService(service.ID);
  useKeys("This service", [
    ...KEYS.map(([key, tab, label]) => ({ key, label, run: () => setParams({ tab, q: "", sort: "" }) })),
    ...(change ? [
      { key: "s", label: "scale", run: () => canScale(service) && scaleService(service) },
      { key: "u", label: "update the image", run: () => updateImage(service) },
      { key: "r", label: "roll back", run: () => rollBack(service) },
    ] : []),
  ]);
  const summary = store.summary(service.ID);
  const note = (
    <span class="d-note">
      <Replicas summary={summary} />
      <span class="d-image" title={service.Image}>{service.Image}</span>
      {summary.update ? <News service={service} /> : <span>updated <Ago time={service.Updated} /></span>}
      {service.Stack && <a href={href("stacks", service.Stack)}>stack {service.Stack}</a>}
      <Traits service={full} />
    </span>
  );
  return (
    <>
      <Title kind={summary.kind} name={service.Name} note={note}>{isAdmin() && <Buttons service={service} full={full} disabled={!change} />}</Title>
      <Trouble service={service} />
      <Tabs
        name={`About ${service.Name}`}
        tabs={[
          { id: "", title: "Tasks", content: () => <Tasks service={service} full={full} /> },
          ...(isJob(service) ? [{ id: "runs", title: "Runs", content: () => <Runs row={service} service={full} /> }] : []),
          { id: "logs", title: "Logs", content: () => <LogView of={[service.ID]} /> },
          { id: "why", title: "Why", content: () => <Why service={service} /> },
          { id: "spec", title: "Spec", content: () => <Spec service={service} /> },
          { id: "charts", title: "Charts", content: () => <ServiceLoad service={service} /> },
          ...(full && scaleRange(full) ? [{ id: "scaling", title: "Scaling", content: () => <Scaling service={full} /> }] : []),
        ]}
      />
    </>
  );
}

/** `disabled` while the managers have no quorum, and so cannot change anything. */
function Buttons({ service, full, disabled }: { service: Service; full: FullService | undefined; disabled: boolean }) {
  const narrow = useNarrow();
  const never = service.CanRollBack ? undefined : "The service has not been updated yet";
  const all = () => (
    <>
      {isJob(service) && <button type="button" onClick={() => runNow(service)}>Run now…</button>}
      {full?.Schedule && <button type="button" onClick={() => pauseSchedule(service, !isPaused(full))}>{isPaused(full) ? "Resume" : "Pause"}…</button>}
      {canScale(service) && <button type="button" onClick={() => scaleService(service)}>Scale…</button>}
      <button type="button" onClick={() => updateImage(service)}>Update image…</button>
      <button type="button" disabled={!!never} title={never} onClick={() => rollBack(service)}>Roll back…</button>
      {!isJob(service) && <button type="button" onClick={() => restartService(service)}>Restart…</button>}
      <button type="button" onClick={() => removeService(service, () => go(href("services")))}>Remove…</button>
    </>
  );
  const menu = () => openDialog(`Actions for ${service.Name}`, () => <><h2>{service.Name}</h2><div class="menu">{all()}</div></>);
  return (
    <fieldset class="buttons" disabled={disabled} aria-label="Actions">
      {narrow ? <button type="button" aria-haspopup="dialog" onClick={menu}>Actions</button> : all()}
    </fieldset>
  );
}
