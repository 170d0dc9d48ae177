// Moves a volume to another node, together with the services that use it.
import { useState } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { call } from "../core/api.ts";
import { store } from "../core/store.ts";
import { Confirm, openDialog } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import type { Move } from "../service/full.ts";
import { nodeName } from "../service/traits.tsx";
import { NodeChoice, Permissions, permits, type Flag } from "./fields.tsx";
import { movePath, Progress, useFollower } from "./follow.tsx";
import { backupsOn, targets } from "./leaving.ts";
import { step, volumeTitle, type Volume } from "./model.ts";
import { DataNotes } from "./node.tsx";

/** `node` is chosen in advance. */
export function moveVolume(volume: Volume, node = ""): void {
  openDialog(`Move ${volumeTitle(volume)}`, (close) => <MoveDialog volume={volume} node={node} close={close} />);
}

function MoveDialog({ volume, node, close }: { volume: Volume; node: string; close: () => void }) {
  const [to, setTo] = useState(node);
  const [flags, setFlags] = useState<Flag[]>([]);
  const [refusal, setRefusal] = useState("");
  const { move, follow } = useFollower(`The managers continue the move of ${volume.Name}.`);
  const run = async () => {
    const begun = await call<Move>("POST", movePath(volume.Name), { Node: to, ...permits(flags) }).catch((error) => {
      setRefusal(error.message);
      throw error;
    });
    toast(step(await follow(volume.Name, begun.ID), nodeName));
  };
  // A permission applies to the node for which it was given.
  const choose = (id: string) => {
    setTo(id);
    setFlags([]);
    setRefusal("");
  };
  const from = nodeName(volume.NodeID);
  return (
    <Confirm title={`Move ${volumeTitle(volume)}?`} label="Move" close={close} run={run} disabled={!to} command={skep("volume", "move", ...flags, volume.Name, to ? nodeName(to) : "NODE")}>
      <p>The tasks of {volume.Services.join(", ")} keep running during the copy, stop for the last changes, and start on the other node. Their other volumes move, too. {from} keeps its files for a day.</p>
      <fieldset class="d-fields" disabled={!!move}>
        <NodeChoice label={`From ${from} to`} none="Choose a node…" nodes={targets(store.Nodes.values(), volume.NodeID)} value={to} onChange={choose} />
        <Permissions all={["--replace", "--repin"]} error={refusal} chosen={flags} onChange={setFlags} />
      </fieldset>
      {to && <DataNotes find={(all) => backupsOn(to, volume.Name, all, nodeName)} />}
      <Progress move={move} />
    </Confirm>
  );
}
