// Drains a node, and offers to move the volumes of its services first.
import { useEffect, useState } from "preact/hooks";
import { docker, skep } from "../actions/command.ts";
import type { Forecast } from "../actions/forecast.ts";
import { applyAvailability, TEXTS } from "../actions/node.tsx";
import { Preview } from "../actions/preview.tsx";
import { call, get } from "../core/api.ts";
import { again } from "../core/request.ts";
import type { Node } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { Confirm } from "../parts/dialog.tsx";
import type { Move } from "../service/full.ts";
import { nodeName } from "../service/traits.tsx";
import { NodeChoice } from "./fields.tsx";
import { movePath, Progress, useFollower } from "./follow.tsx";
import { leaving, targets, type Leaving } from "./leaving.ts";
import type { VolumeRecord } from "./model.ts";

/** `standby` is the node whose standby takes over during a drain. */
type Offered = Leaving & { standby?: string };

async function find(node: Node): Promise<Offered[]> {
  const [records, forecast] = await again(() => Promise.all([
    get<VolumeRecord[]>("/skep/v1/swarm-volumes"),
    call<Forecast>("POST", "/skep/v1/forecast", { Node: node.ID, Availability: "drain" }),
  ]));
  return leaving(node, records, forecast, (id) => store.Services.get(id)?.Name ?? id).map((one) => {
    const standby = forecast.Standbys?.find((s) => s.FailsOver && s.Volumes.includes(one.volume));
    return standby ? { ...one, to: "", standby: standby.To } : one;
  });
}

export function Drain({ node, close }: { node: Node; close: () => void }) {
  const [volumes, setVolumes] = useState<Offered[]>();
  const [error, setError] = useState("");
  /** Names of the volumes that have moved. They stay there if a later move fails. */
  const [moved] = useState(() => new Set<string>());
  const { move, follow, signal } = useFollower(`${node.Name} was not drained. The managers finish the move that has begun.`);
  useEffect(() => void find(node).then(setVolumes, (cause) => setError(cause.message)), [node.ID]);
  const open = (volumes ?? []).filter((one) => !moved.has(one.volume));
  const moving = open.filter((one) => one.to);
  const run = async () => {
    for (const { volume, to } of moving) {
      // A task moves with all of its volumes.
      if (moved.has(volume)) continue;
      try {
        const begun = await call<Move>("POST", movePath(volume), { Node: to, From: node.ID });
        for (const name of (await follow(volume, begun.ID)).Volumes) moved.add(name);
      } catch (cause) {
        const { message } = cause as Error;
        const advice = message.includes("--replace") ? `. First move ${volume} on the screen Volumes.` : "";
        throw new Error(`${node.Name} was not drained: ${message}${advice}`);
      }
      signal.throwIfAborted();
    }
    await applyAvailability(node, "drain");
  };
  const choose = (volume: string, to: string) => setVolumes((all) => all?.map((one) => (one.volume === volume ? { ...one, to } : one)));
  const commands = [...moving.map((one) => skep("volume", "move", one.volume, nodeName(one.to))), (moving.length > 0 ? skep : docker)("node", "update", "--availability", "drain", node.Name)];
  return (
    <Confirm title={`Drain ${node.Name}?`} label={moving.length > 0 ? "Move and drain" : "Drain"} close={close} run={run} disabled={!volumes && !error} command={commands.join(" &&\n")}>
      <p>{TEXTS.drain.note}</p>
      {error && <p class="error" role="alert">The volumes of {node.Name} are unknown, so services may start elsewhere without their files: {error}</p>}
      {open.length > 0 && (
        <fieldset class="d-fields" disabled={!!move}>
          {open.map((one) => <Offer key={one.volume} node={node} one={one} onChange={(to) => choose(one.volume, to)} />)}
          {open.length > 1 && <p class="soft">Volumes of the same task move together, to the node of the first one.</p>}
        </fieldset>
      )}
      <Progress move={move} />
      {moving.length > 0 && <p class="soft">The forecast for a drain without these moves:</p>}
      {moving.length === 0 && open.some((one) => one.standby) && <p class="soft">The forecast for the seconds until the takeover:</p>}
      <Preview key={moved.size} request={{ Node: node.ID, Availability: "drain" }} />
    </Confirm>
  );
}

function Offer({ node, one, onChange }: { node: Node; one: Offered; onChange: (to: string) => void }) {
  const users = one.services.join(", ");
  if (one.standby) return <p>{users} {one.idle ? "has no task at present" : "stops"}, and its standby on {nodeName(one.standby)} gets the last changes of {one.volume} and takes over.</p>;
  const nodes = node.State === "ready" ? targets(store.Nodes.values(), node.ID) : [];
  return (
    <div>
      <NodeChoice label={`Move ${one.volume} of ${users}${one.idle ? " (no task at present)" : ""} first, to`} none={`Leave it on ${node.Name}`} nodes={nodes} value={one.to} onChange={onChange} />
      {!one.to && <p class="waiting">The files of {one.volume} stay on {node.Name}. The next task of {users} waits for them, or starts elsewhere without them.</p>}
    </div>
  );
}
