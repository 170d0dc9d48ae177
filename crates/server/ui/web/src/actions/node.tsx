// Actions on nodes: availability and removal. Both show first which tasks move and which find no other node.
import { call, get } from "../core/api.ts";
import { count } from "../core/format.ts";
import type { Node } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { confirmAction, openDialog } from "../parts/dialog.tsx";
import { details, later } from "../parts/later.tsx";
import { toast } from "../parts/toast.tsx";
import { docker } from "./command.ts";
import { Preview } from "./preview.tsx";
import type { Json } from "./spec.ts";

export type Availability = "active" | "pause" | "drain";

const Drain = later(details, (m) => m.Drain);

export const TEXTS: Record<Availability, { title: string; label: string; note: string; done: string }> = {
  drain: { title: "Drain", label: "Drain", note: "All tasks of services move to other nodes. New ones stay away until the node is active again.", done: "is being drained" },
  pause: { title: "Pause", label: "Pause", note: "The node keeps its tasks and gets no new ones.", done: "gets no new tasks" },
  active: { title: "Activate", label: "Activate", note: "The node gets tasks again. Tasks that run elsewhere stay there.", done: "is active" },
};

/** Changes the availability without a question, unless it is no longer `expected`. The promise is fulfilled when the managers have committed it. */
async function set(node: Node, availability: Availability, expected?: Availability): Promise<void> {
  const found = await get<{ Version: { Index: number }; Spec: Json }>(`/nodes/${node.ID}`);
  if (expected && found.Spec["Availability"] !== expected) throw new Error(`${node.Name} has changed since. Nothing was undone.`);
  await call("POST", `/nodes/${node.ID}/update?version=${found.Version.Index}`, { ...found.Spec, Availability: availability });
}

/** Changes the availability, and offers to undo that. */
export async function applyAvailability(node: Node, availability: Availability): Promise<void> {
  const before = node.Availability ?? "active";
  const undo = () => void set(node, before, availability).catch((error) => toast(String(error.message ?? error), { bad: true }));
  await set(node, availability);
  toast(`${node.Name} ${TEXTS[availability].done}.`, { action: { label: "Undo", run: undo } });
}

export function setAvailability(node: Node, availability: Availability): void {
  if (availability === "drain") return openDialog(`Drain ${node.Name}?`, (close) => <Drain node={node} close={close} />);
  const { title, label, note } = TEXTS[availability];
  confirmAction({
    title: `${title} ${node.Name}?`,
    label,
    command: docker("node", "update", "--availability", availability, node.Name),
    children: <><p>{note}</p><Preview request={{ Node: node.ID, Availability: availability }} /></>,
    run: () => applyAvailability(node, availability),
  });
}

export function removeNode(node: Node): void {
  const tasks = [...store.tasksOn(node.ID).values()].filter((t) => t.State === "running").length;
  // Managers accept the removal of a node that still answers only with force.
  const force = node.State === "ready";
  confirmAction({
    title: `Remove ${node.Name} from the swarm?`,
    label: "Remove",
    danger: true,
    typed: tasks > 0 || force ? node.Name : undefined,
    command: docker("node", "rm", ...(force ? ["--force"] : []), node.Name),
    children: (
      <>
        <p>{tasks > 0 ? `${count(tasks, "running task")} will be replaced on other nodes.` : "The node has no running tasks."} To return, it must join again.</p>
        <Preview request={{ Node: node.ID, Remove: true }} />
      </>
    ),
    run: async () => {
      await call("DELETE", `/nodes/${node.ID}${force ? "?force=true" : ""}`);
      toast(`${node.Name} is removed.`);
    },
  });
}
