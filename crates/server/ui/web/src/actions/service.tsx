// Actions on services: scale, another image, roll back, restart, remove. Each shows first what it will do.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { call } from "../core/api.ts";
import { count } from "../core/format.ts";
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { Confirm, first, openDialog } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { Changes, NAMES } from "../service/changes.tsx";
import { differences } from "../service/differences.ts";
import { facts } from "../service/facts.ts";
import { ScaleNote } from "../service/traits.tsx";
import { docker } from "./command.ts";
import { Preview } from "./preview.tsx";
import { restarted, scaled, shortImage, tagged, withImage, type Inspected } from "./spec.ts";
import { change, inspect, offerUndo, pinned, rollBackNow } from "./update.ts";

/** The managers compute each step. For more replicas, this takes longer than a user waits, and one more digit is typed quickly. */
const MAX_FORECAST = 10_000;

interface Props {
  row: Service;
  close: () => void;
}

export function canScale(row: Service): boolean {
  return (row.Mode ?? "replicated") === "replicated";
}

/** `wanted` is the initial number, for commands of the palette. */
export function scaleService(row: Service, wanted?: number): void {
  openDialog(`Scale ${row.Name}`, (close) => <Scale row={row} close={close} wanted={wanted ?? row.Replicas ?? 0} />);
}

function Scale({ row, close, wanted }: Props & { wanted: number }) {
  const [input, setInput] = useState(String(wanted));
  const now = store.Services.get(row.ID)?.Replicas ?? 0;
  const next = /^\d{1,6}$/.test(input) ? Number(input) : undefined;
  const run = async () => {
    if (next === undefined) return;
    const before = await change(row.ID, (spec) => scaled(spec, next));
    await offerUndo(row, `${row.Name} is set to ${count(next, "replica")}, before ${now}.`, before);
  };
  const step = (by: number) => setInput(String(Math.max(0, (next ?? now) + by)));
  return (
    <Confirm
      title={`Scale ${row.Name}`} label="Scale" close={close} run={run} disabled={next === undefined || next === now}
      command={docker("service", "scale", `${row.Name}=${next ?? now}`)}
    >
      <div class="d-scale">
        <label class="field"><span>Replicas, now {now}</span>
          <input inputMode="numeric" value={input} onInput={(e) => setInput(e.currentTarget.value.trim())} ref={first} autocomplete="off" />
        </label>
        <button type="button" aria-label="One less" onClick={() => step(-1)}>−</button>
        <button type="button" aria-label="One more" onClick={() => step(1)}>+</button>
      </div>
      <ScaleNote id={row.ID} />
      {next !== undefined && next > MAX_FORECAST
        ? <p class="soft">There are no forecasts for more than {count(MAX_FORECAST, "replica")}.</p>
        : <Preview request={next === undefined || next === now ? undefined : { Service: row.ID, Replicas: next }} />}
    </Confirm>
  );
}

/** Loads the service's spec for a dialog that needs it. */
function WithSpec({ row, children }: { row: Service; children: (service: Inspected) => ComponentChildren }) {
  const [service, setService] = useState<Inspected>();
  const [error, setError] = useState("");
  useEffect(() => {
    inspect(row.ID).then(setService, (e) => setError(String(e.message ?? e)));
  }, [row.ID]);
  if (error) return <p class="error" role="alert">{error}</p>;
  return <>{service ? children(service) : <p class="faint" aria-busy="true">Loading {row.Name}…</p>}</>;
}

export function updateImage(row: Service, wanted?: string): void {
  openDialog(`Update the image of ${row.Name}`, (close) => (
    <WithSpec row={row}>{(service) => <Image row={row} close={close} service={service} wanted={wanted ?? row.Image ?? ""} />}</WithSpec>
  ));
}

function Image({ row, close, service, wanted }: Props & { service: Inspected; wanted: string }) {
  const [input, setInput] = useState(wanted);
  const name = input.trim();
  const valid = /^\S+$/.test(name);
  const run = async () => {
    let warning = "";
    const before = await change(row.ID, async (spec) => {
      const next = await pinned(spec, name);
      warning = next.warning;
      return next.spec;
    });
    if (warning) toast(warning, { bad: true });
    await offerUndo(row, `${row.Name} is being updated to ${shortImage(tagged(name))}.`, before);
  };
  return (
    <Confirm
      title={`Update the image of ${row.Name}`} label="Update" close={close} run={run} disabled={!valid}
      command={docker("service", "update", "--image", name || "IMAGE", row.Name)}
    >
      <label class="field"><span>Image, now {row.Image}</span>
        <input value={input} onInput={(e) => setInput(e.currentTarget.value)} ref={first} autocomplete="off" spellcheck={false} />
      </label>
      <Pace service={service} />
      <Preview request={valid ? { Service: row.ID, Spec: withImage(service.Spec, tagged(name)) } : undefined} />
    </Confirm>
  );
}

/** How the managers replace tasks, in words. */
function Pace({ service, back = false }: { service: Inspected; back?: boolean }) {
  const group = back ? "Rollback" : "Update";
  const of = facts(service.Spec).filter((f) => f.group === group);
  const pace = of.find((f) => f.name === "parallelism")?.value ?? "1 at a time";
  const order = of.find((f) => f.name === "order")?.value ?? "the old task stops first";
  return <p class="soft">Tasks are replaced {pace}; {order}.</p>;
}

export function rollBack(row: Service): void {
  openDialog(`Roll back ${row.Name}`, (close) => (
    <WithSpec row={row}>{(service) => <Back row={row} close={close} service={service} />}</WithSpec>
  ));
}

function Back({ row, close, service }: Props & { service: Inspected }) {
  const previous = service.PreviousSpec;
  const run = async () => {
    const before = await rollBackNow(row.ID);
    await offerUndo(row, `${row.Name} is being rolled back.`, before);
  };
  return (
    <Confirm
      title={`Roll back ${row.Name}?`} label="Roll back" close={close} run={run} disabled={!previous}
      command={docker("service", "rollback", row.Name)}
    >
      {previous ? (
        <>
          <Changes list={differences(service.Spec, previous, NAMES)} none="The previous settings are the same. Rolling back replaces all tasks." />
          <Pace service={service} back />
          <Preview request={{ Service: row.ID, Spec: previous }} />
        </>
      ) : <p>{row.Name} has not been updated yet, so there is nothing to return to.</p>}
    </Confirm>
  );
}

export function restartService(row: Service): void {
  openDialog(`Restart ${row.Name}`, (close) => (
    <WithSpec row={row}>{(service) => (
      <Confirm
        title={`Restart ${row.Name}?`} label="Restart" close={close} command={docker("service", "update", "--force", row.Name)}
        run={async () => {
          await change(row.ID, restarted);
          toast(`${row.Name} is being restarted.`);
        }}
      >
        <p>All tasks are replaced by new ones with the same settings.</p>
        <Pace service={service} />
        <Preview request={{ Service: row.ID, Spec: restarted(service.Spec) }} />
      </Confirm>
    )}</WithSpec>
  ));
}

/** Removes a service. `then` runs after the managers have committed it. */
export function removeService(row: Service, then?: () => void): void {
  const running = [...store.tasksOf(row.ID).values()].filter((t) => t.State === "running").length;
  openDialog(`Remove ${row.Name}`, (close) => (
    <Confirm
      title={`Remove ${row.Name}?`} label="Remove" danger close={close} command={docker("service", "rm", row.Name)}
      typed={running > 0 ? row.Name : undefined}
      run={async () => {
        await call("DELETE", `/services/${row.ID}`);
        toast(`${row.Name} is removed.`);
        then?.();
      }}
    >
      <p>{running > 0 ? `${count(running, "running task")} will be stopped. This cannot be undone.` : "The service has no running tasks. This cannot be undone."}</p>
      <Preview request={{ Service: row.ID, Remove: true }} />
    </Confirm>
  ));
}
