// The volumes that a drain would leave behind, and a node for each of them. Pure functions.
import type { Forecast } from "../actions/forecast.ts";
import type { Node } from "../core/rows.ts";
import type { VolumeRecord } from "./model.ts";

export interface Leaving {
  volume: string;
  services: string[];
  /** True if the forecast has no task of these services, as for a sleeping service or an idle job. */
  idle: boolean;
  /** ID of the proposed node. Empty if there is none. */
  to: string;
}

/** The nodes that accept the tasks of `from`. */
export function targets(nodes: Iterable<Node>, from: string): Node[] {
  return [...nodes].filter((n) => n.ID !== from && n.State === "ready" && n.Availability === "active").sort((a, b) => a.Name.localeCompare(b.Name));
}

export function leaving(node: Node, records: readonly VolumeRecord[], forecast: Forecast, serviceName: (id: string) => string): Leaving[] {
  const moves = (forecast.Moves ?? []).filter((m) => m.From === node.ID && m.To !== node.ID);
  const rows = [...moves, ...(forecast.Waits ?? []).map((w) => ({ ...w, To: w.From === node.ID ? (w.MoveTo ?? "") : "" }))];
  const found = new Map<string, Leaving>();
  for (const record of records.filter((r) => r.NodeID === node.ID && r.Services.length > 0)) {
    const own = rows.filter((row) => record.Services.includes(serviceName(row.Service)));
    // Tasks with a volume for each slot may go to different nodes.
    const planned = own.find((row) => row.To && record.Name.match(/\d+/g)?.includes(String(row.Slot))) ?? own.find((row) => row.To);
    const to = planned?.To ?? forecast.Idle?.find((row) => row.Volumes.includes(record.Name))?.MoveTo;
    found.set(record.Name, { volume: record.Name, services: record.Services, idle: own.length === 0, to: to ?? "" });
  }
  for (const move of moves) {
    for (const volume of move.Volumes ?? []) {
      if (!found.has(volume) && !volume.includes("{{")) found.set(volume, { volume, services: [serviceName(move.Service)], idle: false, to: move.To });
    }
  }
  // The files of a node that does not answer cannot be read.
  return [...found.values()].map((one) => (node.State === "ready" ? one : { ...one, to: "" }));
}
