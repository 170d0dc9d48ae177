// Actions on nodes: availability and removal. Their dialogs are in `volumes`, because they show the effect on the data.
import { call, get } from "../core/api.ts";
import type { Node } from "../core/rows.ts";
import { openDialog } from "../parts/dialog.tsx";
import { details, later } from "../parts/later.tsx";
import { toast } from "../parts/toast.tsx";
import type { Json } from "./spec.ts";

export type Availability = "active" | "pause" | "drain";

const Drain = later(details, (m) => m.Drain);
const NodeChange = later(details, (m) => m.NodeChange);
const RemoveNode = later(details, (m) => m.RemoveNode);

export const TEXTS: Record<Availability, { label: string; note: string; done: string }> = {
  drain: { label: "Drain", note: "The node stops the tasks of services, and gets no new ones until it is active again.", done: "is being drained" },
  pause: { label: "Pause", note: "The node keeps its tasks and gets no new ones.", done: "gets no new tasks" },
  active: { label: "Activate", note: "The node gets tasks again, and volumes can return to their directories on it.", done: "is active" },
};

/** Changes fields of a node's spec without a question, unless its availability is no longer `expected`. */
export async function updateNode(node: Node, change: Json, expected?: Availability): Promise<void> {
  const found = await get<{ Version: { Index: number }; Spec: Json }>(`/nodes/${node.ID}`);
  if (expected && found.Spec["Availability"] !== expected) throw new Error(`${node.Name} has changed since. Nothing was undone.`);
  await call("POST", `/nodes/${node.ID}/update?version=${found.Version.Index}`, { ...found.Spec, ...change });
}

/** Changes the availability, and offers to undo that. */
export async function applyAvailability(node: Node, availability: Availability): Promise<void> {
  const before = node.Availability ?? "active";
  const undo = () => void updateNode(node, { Availability: before }, availability).catch((error) => toast(String(error.message ?? error), { bad: true }));
  await updateNode(node, { Availability: availability });
  toast(`${node.Name} ${TEXTS[availability].done}.`, { action: { label: "Undo", run: undo } });
}

export function setAvailability(node: Node, availability: Availability): void {
  openDialog(`${TEXTS[availability].label} ${node.Name}?`, (close) => (
    availability === "drain" ? <Drain node={node} close={close} /> : <NodeChange node={node} availability={availability} close={close} />
  ));
}

export function removeNode(node: Node): void {
  openDialog(`Remove ${node.Name} from the swarm?`, (close) => <RemoveNode node={node} close={close} />);
}
