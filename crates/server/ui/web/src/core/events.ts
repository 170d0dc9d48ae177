// The timeline of the swarm in words: what has happened to stacks, services, volumes and nodes. Pure functions.
import { shortError } from "./errors.ts";
import { moment, seconds, withoutId } from "./format.ts";
import type { Kind } from "./summary.ts";

/** Line of `GET /skep/v1/timeline`. */
export interface SwarmEvent {
  Type: string;
  Action: string;
  Actor?: { ID?: string; Attributes?: Record<string, string> };
  timeNano?: number;
}

export interface Happening {
  /** Time in seconds since 1970. */
  time: number;
  kind: Kind;
  text: string;
  /** Who has changed something, and through which manager. Empty if the managers did it on their own. */
  client: string;
  /** Name for charts. Empty for events that are not marked there. */
  mark: string;
}

type Words = [kind: Kind, text: string, mark: string];
type Attributes = Record<string, string>;

/** States of an update in words. */
const UPDATES: Record<string, [kind: Kind, text: string]> = {
  updating: ["starting", "update started"],
  paused: ["failed", "update paused"],
  completed: ["running", "updated"],
  rollback_started: ["waiting", "rollback started"],
  rollback_paused: ["failed", "rollback paused"],
  rollback_completed: ["waiting", "rolled back"],
};

/** New availabilities and roles of a node in words. */
const NODE_CHANGES: Record<string, string> = { drain: "is being drained", pause: "is paused", manager: "is now a manager", worker: "is now a worker", changed: "has changed" };

/** `registry.example/shop/web:2@sha256:…` is `web:2`. */
const imageName = (image: string) => image.replace(/@.*/, "").replace(/.*\//, "");
const attributesOf = (event: SwarmEvent) => event.Actor?.Attributes ?? {};
export const timeOf = (event: SwarmEvent) => (event.timeNano ?? 0) / 1e9;

function ofUpdate(a: Attributes): Words {
  if (a["rollback"]) return ["failed", a["rollback"], ""];
  const parts: string[] = [];
  if (a["image.new"]) parts.push(imageName(a["image.new"]));
  if (a["replicas.new"]) parts.push(`${a["replicas.old"]} → ${a["replicas.new"]} tasks${a["cause"] ? `: ${a["cause"]}` : ""}`);
  const known = UPDATES[a["updatestate.new"] ?? ""];
  if (known && parts.length === 0 && !a["client"]) return [known[0], known[1], ""];
  const text = parts.join(", ") || "settings changed";
  return ["running", text, a["image.new"] ? imageName(a["image.new"]) : a["replicas.new"] ? `${a["replicas.new"]} tasks` : "updated"];
}

function ofFailover({ from, to, missing }: Attributes): Words {
  // A drain ends like this, too.
  if (missing === "0s") return ["waiting", `moved from ${from} to its standby on ${to}, without a loss`, "moved"];
  return ["failed", `failover from ${from} to its standby on ${to}: up to ${missing?.replace("s", " s")} of changes are lost`, "failover"];
}

function ofNode(a: Attributes): Words {
  const state = a["state.new"];
  if (state) return [state === "ready" ? "running" : "lost", `is ${state}`, state];
  if (a["network.new"]) return a["network.new"] === "ok" ? ["running", "is no longer cut off", ""] : ["lost", "is cut off from most other nodes", "cut off"];
  if (a["disk.new"] === "ok") return ["running", a["disk.old"] === "failing" ? "its disk works again" : "its disk has space again", ""];
  if (a["disk.new"]) return ["failed", `its disk is ${a["disk.new"]}`, `disk ${a["disk.new"]}`];
  const next = a["availability.new"] ?? a["role.new"] ?? "changed";
  return ["running", NODE_CHANGES[next] ?? `is now ${next}`, next];
}

function words({ Type, Action }: SwarmEvent, a: Attributes): Words {
  const error = shortError(a["error"] ?? "");
  const volumes = a["volumes"]?.replaceAll(",", ", ");
  switch (`${Type} ${Action}`) {
    case "task fail":
    case "task reject":
      // Without a slot, the name ends with the ID of the node.
      return ["failed", `${withoutId(a["name"] ?? "")} failed${a["node"] ? ` on ${a["node"]}` : ""}: ${error}`, ""];
    case "volume backup_fail":
      return ["failed", `the backup of ${a["name"]} failed: ${error}`, ""];
    case "volume backup_overdue":
      return ["failed", `the last backup of ${a["name"]} is too old`, ""];
    case "stack deploy":
      if (a["cause"] === "protect") return ["running", "follows the new settings of the protection", ""];
      return ["running", a["restores"] ? `rolled back to version ${a["restores"]}` : `deployed${a["commit"] ? ` commit ${a["commit"]}` : ""}`, ""];
    case "stack deploy_fail":
      return ["failed", `the deploy failed: ${error}`, ""];
    case "stack key_add":
    case "stack key_remove":
      return ["running", `the key ${a["comment"] ?? a["key"]} was ${Action === "key_add" ? "added" : "removed"}`, ""];
    case "service move":
      return ["running", `${volumes} moved from ${a["from"]} to ${a["to"]}`, "moved"];
    case "service restore":
      return ["waiting", `${volumes} restored on ${a["to"]}${a["backup"] ? ` from the backup of ${moment(seconds(a["backup"]))}` : ""}`, "restored"];
    case "service move_fail":
    case "service restore_fail":
      return ["failed", `the ${Action.replace("_fail", "")} of ${volumes} was taken back: ${error}`, ""];
    case "service create":
      return ["running", "created", "created"];
    case "service update":
      return ofUpdate(a);
    case "service failover":
      return ofFailover(a);
    case "service other-files":
      return [a["accepted"] === "true" ? "waiting" : "failed", `started on ${a["to"]} without the files that ${a["from"]} had in ${a["volume"]}`, "other files"];
    case "node update":
      return ofNode(a);
    case "service remove":
    case "node remove":
      return ["off", "removed", ""];
    default:
      // An event of a newer release. It may be bad news, so it is not green.
      return ["off", Action, ""];
  }
}

export function happening(event: SwarmEvent): Happening {
  const a = attributesOf(event);
  const [kind, text, mark] = words(event, a);
  return { time: timeOf(event), kind, text, client: a["author"] ?? a["client"] ?? "", mark };
}

export interface LatestChange extends Happening {
  /** The object that begins the sentence. */
  type: "stack" | "service" | "node";
  name: string;
}

/** Events that leave no trace in the present state, or that a user must not miss. */
const INCIDENT = /^(failover|other-files|deploy_fail|backup_|restore|move_fail)/;
/** Seconds for which later events do not displace an incident. */
const INCIDENT_TIME = 86_400;

/**
 * Chooses events for the first screen, newest first. `events` are oldest first. A deploy stands for the changes of its services, and the
 * latest failure of a task or backup for the earlier ones. `stackOf` returns the stack of a service that still exists.
 */
export function latest(events: readonly SwarmEvent[], stackOf: (service: string) => string | undefined, now: number, max: number): LatestChange[] {
  const [incidents, others]: [LatestChange[], LatestChange[]] = [[], []];
  /** For each stack, the start of the deploy that has ended next. */
  const deploys = new Map<string, number>();
  const seen = new Set<string>();
  for (const event of events.toReversed()) {
    const a = attributesOf(event);
    const type = event.Type === "stack" || event.Type === "node" ? event.Type : "service";
    const name = a["service"] ?? a["name"] ?? "";
    const change: LatestChange = { ...happening(event), type, name };
    const isIncident = INCIDENT.test(event.Action);
    if (type === "stack" && a["started"]) deploys.set(name, seconds(a["started"]));
    if (type === "service" && !isIncident) {
      const stack = stackOf(name) ?? [...deploys.keys()].find((stack) => name.startsWith(`${stack}_`));
      if (change.time >= (deploys.get(stack ?? "") ?? Infinity)) continue;
    }
    const key = event.Type === "task" ? `task ${name}` : event.Type === "volume" ? `volume ${a["name"]}` : "";
    if (seen.has(key)) continue;
    if (key) seen.add(key);
    (isIncident && now - change.time < INCIDENT_TIME ? incidents : others).push(change);
  }
  return [...incidents, ...others].slice(0, max).sort((a, b) => b.time - a.time);
}

/** True if an event concerns exactly this object. The filters of the API also find names that only begin in the same way. */
export function concerns(event: SwarmEvent, type: "service" | "node", id: string, name: string): boolean {
  const hasNames = event.Type === "task" || event.Action.startsWith("backup_");
  return hasNames ? event.Actor?.Attributes?.[type] === name : event.Type === type && event.Actor?.ID === id;
}
