// Dialogs that pause, activate and remove a node, with the effect on its data.
import { docker } from "../actions/command.ts";
import { applyAvailability, TEXTS, updateNode } from "../actions/node.tsx";
import { Preview } from "../actions/preview.tsx";
import { call } from "../core/api.ts";
import { now } from "../core/clock.ts";
import type { Node } from "../core/rows.ts";
import { Confirm } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { nodeName } from "../service/traits.tsx";
import { losses, standbysOn } from "./leaving.ts";
import type { Volume } from "./model.ts";
import { useVolumes } from "./rows.ts";

interface Props {
  node: Node;
  close: () => void;
}

export function NodeChange({ node, availability, close }: Props & { availability: "active" | "pause" }) {
  const { label, note } = TEXTS[availability];
  return (
    <Confirm title={`${label} ${node.Name}?`} label={label} close={close} run={() => applyAvailability(node, availability)} command={docker("node", "update", "--availability", availability, node.Name)}>
      <p>{note}</p>
      <Preview request={{ Node: node.ID, Availability: availability }} />
      {availability === "pause" && <DataNotes find={(volumes) => standbysOn(node, volumes)} />}
    </Confirm>
  );
}

/** Only for nodes that are not ready: the managers refuse to remove others. */
export function RemoveNode({ node, close }: Props) {
  const isManager = (node.Role ?? "worker") !== "worker";
  const run = async () => {
    if (isManager) await updateNode(node, { Role: "worker" });
    await call("DELETE", `/nodes/${node.ID}`);
    toast(`${node.Name} is removed.`);
  };
  const commands = [...(isManager ? [docker("node", "demote", node.Name)] : []), docker("node", "rm", node.Name)];
  return (
    <Confirm title={`Remove ${node.Name} from the swarm?`} label={isManager ? "Demote and remove" : "Remove"} danger typed={node.Name} close={close} run={run} command={commands.join(" &&\n")}>
      <p>To return, the node must join again.</p>
      <DataNotes find={(volumes) => [...losses(node, volumes, nodeName, now()), ...standbysOn(node, volumes)]} />
      <Preview request={{ Node: node.ID, Remove: true }} />
    </Confirm>
  );
}

/** Warnings about the volumes of the swarm. */
export function DataNotes({ find }: { find: (volumes: readonly Volume[]) => string[] }) {
  const { value, error } = useVolumes();
  if (error) return <p class="waiting">The effect on volumes is unknown: {error}</p>;
  if (!value) return <p class="faint" aria-busy="true">Reading the volumes…</p>;
  return <>{find(value).map((text) => <p key={text} class="waiting d-break">{text}</p>)}</>;
}
