// Drains a node, and offers to move the volumes of its services first.
import { useEffect, useState } from "preact/hooks";
import { docker, skep } from "../actions/command.ts";
import type { Forecast } from "../actions/forecast.ts";
import { applyAvailability, TEXTS } from "../actions/node.tsx";
import { Effects } from "../actions/preview.tsx";
import { call, get } from "../core/api.ts";
import { again } from "../core/request.ts";
import type { Node } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { Confirm } from "../parts/dialog.tsx";
import type { Move } from "../service/full.ts";
import { nodeName } from "../service/traits.tsx";
import { NodeChoice, Permissions, permits, type Flag } from "./fields.tsx";
import { movePath, Progress, useFollower } from "./follow.tsx";
import { backupsOn, fate, leaving, standbysOn, targets, type Leaving } from "./leaving.ts";
import type { VolumeRecord } from "./model.ts";
import { DataNotes } from "./node.tsx";

type Offered = Leaving & { flags?: Flag[]; refusal?: string };

const serviceName = (id: string) => store.Services.get(id)?.Name ?? id;

async function find(node: Node): Promise<[Forecast, Leaving[]]> {
  const [records, forecast] = await again(() => Promise.all([
    get<VolumeRecord[]>("/skep/v1/swarm-volumes"),
    call<Forecast>("POST", "/skep/v1/forecast", { Node: node.ID, Availability: "drain" }),
  ]));
  return [forecast, leaving(node, records, forecast, serviceName)];
}

export function Drain({ node, close }: { node: Node; close: () => void }) {
  const [volumes, setVolumes] = useState<Offered[]>();
  const [forecast, setForecast] = useState<Forecast>();
  const [error, setError] = useState("");
  /** Names of the volumes that have moved. They stay there if a later move fails. */
  const [moved] = useState(() => new Set<string>());
  const { move, follow, signal } = useFollower(`${node.Name} was not drained. The managers finish the move that has begun.`);
  useEffect(() => void find(node).then(([effects, found]) => {
    setForecast(effects);
    // After a move, only the forecast is new: the user's choices stay.
    setVolumes((chosen) => chosen ?? found);
  }, (cause) => setError(cause.message)), [node.ID, moved.size]);
  const change = (volume: string, fields: Partial<Offered>) => setVolumes((all) => all?.map((one) => (one.volume === volume ? { ...one, ...fields } : one)));
  const open = (volumes ?? []).filter((one) => !moved.has(one.volume));
  const moving = open.filter((one) => one.to);
  const run = async () => {
    for (const { volume, to, flags = [] } of moving) {
      // A task moves with all of its volumes.
      if (moved.has(volume)) continue;
      try {
        const begun = await call<Move>("POST", movePath(volume), { Node: to, From: node.ID, ...permits(flags) });
        for (const name of (await follow(volume, begun.ID)).Volumes) moved.add(name);
      } catch (cause) {
        const { message } = cause as Error;
        change(volume, { refusal: message });
        throw new Error(`${node.Name} was not drained: ${message}`);
      }
      signal.throwIfAborted();
    }
    await applyAvailability(node, "drain");
  };
  const commands = [...moving.map((one) => skep("volume", "move", ...(one.flags ?? []), one.volume, nodeName(one.to))), (moving.length > 0 ? skep : docker)("node", "update", "--availability", "drain", node.Name)];
  return (
    <Confirm title={`Drain ${node.Name}?`} label={moving.length > 0 ? "Move and drain" : "Drain"} close={close} run={run} disabled={!volumes && !error} command={commands.join(" &&\n")}>
      <p>{TEXTS.drain.note}</p>
      {error && <p class="error" role="alert">The volumes of {node.Name} are unknown, so services may start elsewhere without their files: {error}</p>}
      {open.length > 0 && (
        <fieldset class="d-fields" disabled={!!move}>
          {open.map((one) => <Offer key={one.volume} node={node} one={one} onChange={(fields) => change(one.volume, fields)} />)}
          {moving.length > 1 && <p class="soft">Volumes of the same task move together, to the node of the first one.</p>}
        </fieldset>
      )}
      <DataNotes find={(all) => [...new Set(moving.flatMap((one) => backupsOn(one.to, one.volume, all, nodeName))), ...standbysOn(node, all)]} />
      <Progress move={move} />
      {moving.length > 0 && <p class="soft">The forecast for a drain without these moves:</p>}
      {forecast && <Effects forecast={forecast} />}
    </Confirm>
  );
}

function Offer({ node, one, onChange }: { node: Node; one: Offered; onChange: (change: Partial<Offered>) => void }) {
  const note = <p class={one.standby?.FailsOver ? undefined : "waiting"}>{fate(one, node, nodeName)}</p>;
  if (one.standby?.FailsOver || node.State !== "ready") return note;
  const label = `Move ${one.title} of ${one.services.join(", ")}${one.idle ? " (no task at present)" : ""} first, to`;
  // A permission applies to the node for which it was given.
  const choose = (to: string) => onChange({ to, flags: [], refusal: "" });
  return (
    <div>
      <NodeChoice label={label} none={`Leave it on ${node.Name}`} nodes={targets(store.Nodes.values(), node.ID)} value={one.to} onChange={choose} />
      <Permissions all={["--replace", "--repin"]} error={one.refusal ?? ""} chosen={one.flags ?? []} onChange={(flags) => onChange({ flags })} />
      {!one.to && note}
    </div>
  );
}
