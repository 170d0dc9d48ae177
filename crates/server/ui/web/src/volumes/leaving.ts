// The volumes that a change of a node affects: those that a drain leaves behind, and that a removal loses. Pure functions.
import type { Forecast } from "../actions/forecast.ts";
import type { Node } from "../core/rows.ts";
import { backupState, standbyState, volumeTitle, type Volume, type VolumeRecord } from "./model.ts";

export interface Leaving {
  volume: string;
  title: string;
  services: string[];
  /** True if the forecast has no task of these services, as for a sleeping service or an idle job. */
  idle: boolean;
  /** ID of the proposed node. Empty if there is none. */
  to: string;
  /** True if the next task waits for files that stay. Undefined if the forecast does not tell. */
  waits: boolean | undefined;
  standby: NonNullable<Forecast["Standbys"]>[number] | undefined;
}

type Name = (id: string) => string;

/** The nodes that accept the tasks of `from`. */
export function targets(nodes: Iterable<Node>, from: string): Node[] {
  return [...nodes].filter((n) => n.ID !== from && n.State === "ready" && n.Availability === "active").sort((a, b) => a.Name.localeCompare(b.Name));
}

export function leaving(node: Node, records: readonly VolumeRecord[], forecast: Forecast, serviceName: Name): Leaving[] {
  const moves = (forecast.Moves ?? []).filter((m) => m.From === node.ID && m.To !== node.ID);
  const waiting = (forecast.Waits ?? []).map((w) => ({ ...w, To: w.From === node.ID ? (w.MoveTo ?? "") : "", waits: true }));
  const rows = [...moves.map((m) => ({ ...m, waits: false })), ...waiting];
  const found = new Map<string, Leaving>();
  for (const record of records.filter((r) => r.NodeID === node.ID && r.Services.length > 0)) {
    const own = rows.filter((row) => record.Services.includes(serviceName(row.Service)));
    // Tasks with a volume for each slot may go to different nodes.
    const planned = own.find((row) => row.To && record.Name.match(/\d+/g)?.includes(String(row.Slot))) ?? own.find((row) => row.To);
    const idle = forecast.Idle?.find((row) => row.Volumes.includes(record.Name));
    const standby = forecast.Standbys?.find((row) => row.Volumes.includes(record.Name));
    const to = standby?.FailsOver ? "" : (planned?.To ?? idle?.MoveTo ?? "");
    const waits = own.length > 0 ? own.some((row) => row.waits) : idle && !!idle.NeedsFiles;
    found.set(record.Name, { volume: record.Name, title: volumeTitle(record), services: record.Services, idle: own.length === 0, to, waits, standby });
  }
  for (const move of moves) {
    for (const volume of move.Volumes ?? []) {
      if (found.has(volume) || volume.includes("{{")) continue;
      found.set(volume, { volume, title: volume, services: [serviceName(move.Service)], idle: false, to: move.To, waits: false, standby: undefined });
    }
  }
  // The files of a node that does not answer cannot be read.
  return [...found.values()].map((one) => (node.State === "ready" ? one : { ...one, to: "" }));
}

/** Describes the fate of a volume that is not moved before a drain. */
export function fate({ title, services, idle, waits, standby }: Leaving, node: Node, nodeName: Name): string {
  const users = services.join(", ");
  if (standby?.To && !standby.Reason) {
    const delay = standby.FailsOver ? "" : " It is not up to date, so that can take long.";
    const [has, stops, its] = services.length === 1 ? ["has", "stops", "its"] : ["have", "stop", "their"];
    return `${users} ${idle ? `${has} no task at present` : stops}, and ${its} standby on ${nodeName(standby.To)} gets the last changes of ${title} and takes over.${delay}`;
  }
  const task = waits === undefined ? "" : ` The next task of ${users} ${waits ? "waits for them" : "starts elsewhere without them"}.`;
  return `The files of ${title} stay on ${node.Name}.${task}${standby?.Reason ? ` No standby takes over: ${standby.Reason}.` : ""}`;
}

/** Warns about the standbys on a node that no longer accepts tasks. */
export function standbysOn(node: Node, volumes: readonly Volume[]): string[] {
  const titles = volumes.filter((v) => v.Standby?.NodeID === node.ID).map(volumeTitle);
  return titles.length > 0 ? [`${node.Name} has the standby of ${titles.join(", ")}. No failover is possible until another node has a copy.`] : [];
}

/** Warns about a move of a volume to the node with its backups, or with those of the other volumes of its services. */
export function backupsOn(to: string, name: string, volumes: readonly Volume[], nodeName: Name): string[] {
  const users = volumes.find((v) => v.Name === name)?.Services ?? [];
  const titles = volumes.filter((v) => v.Backup?.NodeID === to && (v.Name === name || v.Services.some((user) => users.includes(user)))).map(volumeTitle);
  return titles.length > 0 ? [`${nodeName(to)} has all backups of ${titles.join(", ")}. After the move, they are lost together with the files, and new ones fail.`] : [];
}

/** Describes the volumes whose current files are lost with a node. */
export function losses(node: Node, volumes: readonly Volume[], nodeName: Name, now: number): string[] {
  return volumes.filter((v) => v.NodeID === node.ID).map((v) => {
    const standby = v.Standby ? ` Its standby ${standbyState(v.Standby, nodeName).text}.` : "";
    const users = v.Services.length > 0 ? ` ${v.Services.join(", ")} will ${v.Protected ? "wait for its files" : "run without its files"}.` : "";
    return `The swarm loses the current files of ${volumeTitle(v)}. Last backup: ${backupState(v.Backup, now).text}.${standby}${users}`;
  });
}
