// Differences between two specs of a service, under the keys of a Compose file. Pure functions.
//
// Clients and managers keep their own notes in a spec: labels, digests, and names that end with a hash. These are never shown. The page
// names what they stand for: a file, a build, or the setting of `skep protect`.
import { at, image, shortImage, text, type Json } from "../actions/spec.ts";
import { facts } from "./facts.ts";

export interface Change {
  /** A key of the Compose file, or the name of a file. */
  name: string;
  /** Empty if the setting is new. */
  old: string;
  /** Empty if the setting is gone. */
  new: string;
  /** Replaces both values if they would mean nothing to a reader. */
  note?: string;
}

/** Returns the names of objects that a spec has only the ID of. */
export interface Names {
  network?: (id: string) => string;
  node?: (id: string) => string;
}

/** `content` identifies what a name stands for at that time. */
type Settings = Map<string, { value: string; content?: string; changed?: string }>;

const CONTAINER = ["TaskTemplate", "ContainerSpec"];
/** Labels that users do not write. Two labels with these prefixes are documented. */
const INTERNAL = /^com\.(docker\.stack|skep)\.(?!shared-paths$|can-be-busy$)/;
/** The hash that keeps the versions of a secret apart, or the volumes of different paths. */
const HASH = /[_-][0-9a-f]{8}$/;

/** Label with the digest of all files that `skep up` has sent for a service. */
const DIGEST = "com.skep.up.files";
/** Stands for the name of a sent file that an earlier release has not recorded. */
const SENT = "a file of the project";
const FILE_CHANGED = "has changed";

/** Keys for the facts, by group and name. The name of a fact that is not listed follows the key of its group. */
const KEYS: Record<string, [group: string, names?: Record<string, string>]> = {
  Container: ["", { command: "entrypoint", arguments: "command", "working directory": "working_dir", "init process": "init", "read-only": "read_only", terminal: "tty" }],
  Environment: ["environment: "],
  Scale: ["deploy.", { "spread over": "placement.preferences", "max replicas per node": "placement.max_replicas_per_node", restart: "restart_policy" }],
  Network: ["", { "addresses in DNS": "deploy.endpoint_mode" }],
  Resources: ["deploy.resources.", { "CPU limit": "limits.cpus", "memory limit": "limits.memory", "CPU reservation": "reservations.cpus", "memory reservation": "reservations.memory" }],
  Update: ["deploy.update_config.", { "on failure": "failure_action", "monitoring period": "monitor" }],
  Rollback: ["deploy.rollback_config.", { "on failure": "failure_action", "monitoring period": "monitor" }],
  "Health check": ["healthcheck.", { command: "test" }],
  Labels: ["deploy.labels: "],
  "Container labels": ["labels: "],
};
/** Facts whose name is a word and an item of a list. */
const LISTS: Record<string, string> = { port: "ports", network: "networks", host: "extra_hosts", constraint: "deploy.placement.constraints" };
/** Fields of the Engine API whose key is not their name in snake case. */
const FIELDS: Record<string, string> = {
  CapabilityAdd: "cap_add", CapabilityDrop: "cap_drop", Groups: "group_add", OpenStdin: "stdin_open", "DNSConfig.Nameservers": "dns", "DNSConfig.Search": "dns_search",
  "DNSConfig.Options": "dns_opt", "LogDriver.Name": "logging.driver", "Resources.Limits.Pids": "deploy.resources.limits.pids", PidMode: "pid", IpcMode: "ipc", UTSMode: "uts",
};
/** Fields with names that the user has chosen. */
const MAPS: Record<string, string> = { "LogDriver.Options": "logging.options", Sysctls: "sysctls", Annotations: "annotations", Tmpfs: "tmpfs" };

function keyOf(group: string, name: string): string {
  if (group === "Other") {
    const field = name.replace(/^TaskTemplate\.(ContainerSpec\.)?(HostConfig\.)?/, "");
    const map = Object.keys(MAPS).find((start) => field.startsWith(`${start}.`));
    if (map) return `${MAPS[map]}: ${field.slice(map.length + 1)}`;
    return field.startsWith("Privileges.") ? `security_opt: ${field.slice("Privileges.".length)}` : (FIELDS[field] ?? field.replace(/([a-z])([A-Z])/g, "$1_$2").toLowerCase());
  }
  const [start = "", names = {}] = KEYS[group] ?? [];
  if (start.endsWith(": ")) return start + name;
  const [word = "", item] = name.split(/ (.*)/);
  return LISTS[word] ? `${LISTS[word]}: ${item}` : start + (names[name] ?? name.replaceAll(" ", "_"));
}

function settings(spec: Json, names: Names): Settings {
  const labels = (spec["Labels"] ?? {}) as Record<string, string>;
  const stack = labels["com.docker.stack.namespace"];
  const own = (name: string) => (stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name);
  const added = labels["com.skep.protect"]?.split(",") ?? [];
  const found: Settings = new Map();
  for (const { group, name, value } of facts(spec, (id) => own(names.network?.(id) ?? id))) {
    const isLabel = group === "Labels" || group === "Container labels";
    if (group === "Files" || (isLabel && INTERNAL.test(name)) || (group === "Labels" && added.includes(name))) continue;
    const tie = name === "constraint node.id" && /^node\.id==(\w+)$/.exec(value)?.[1];
    found.set(tie ? "tied to node" : keyOf(group, name), { value: tie ? (names.node?.(tie) ?? tie) : value });
  }
  const digest = image(spec).includes("sha256:") ? image(spec) : "";
  found.set("image", { value: digest.startsWith("sha256:") ? (labels["com.docker.stack.image"] ?? "an image without a name") : shortImage(image(spec)), content: digest, changed: "another image with the same name" });
  const protection = [added.includes("skep.volume.copies") && "standby", added.some((label) => label.startsWith("skep.backup")) && `backups in ${labels["skep.backup.to"]}`];
  found.set("skep protect", { value: protection.filter(Boolean).join(", ") });
  found.set("skep stack stop", { value: labels["com.skep.stopped"] === undefined ? "" : "stopped" });
  mounts(spec, sentFiles(labels), own, found);
  for (const kind of ["Secret", "Config"]) {
    for (const entry of list(spec, `${kind}s`)) {
      const name = text(at(entry, `${kind}Name`));
      const target = text(at(entry, "File", "Name") || name);
      found.set(`${kind.toLowerCase()}s: ${target}`, { value: own(name).replace(HASH, ""), content: name, changed: "its content has changed" });
    }
  }
  return found;
}

function list(spec: Json, field: string): unknown[] {
  const value = at(spec, ...CONTAINER, field);
  return Array.isArray(value) ? value : [];
}

/** Name and digest of each path that `skep up` has sent, by the subpath of its mount. Empty for services of earlier releases. */
function sentFiles(labels: Record<string, string>): unknown {
  try {
    return JSON.parse(labels["com.skep.up.sources"] ?? "[]");
  } catch {
    // A user has overwritten the label. The files are then named by their place in the container.
    return [];
  }
}

function mounts(spec: Json, sent: unknown, own: (name: string) => string, found: Settings): void {
  for (const mount of list(spec, "Mounts")) {
    const [type, source, target] = ["Type", "Source", "Target"].map((field) => text(at(mount, field))) as [string, string, string];
    const mode = at(mount, "ReadOnly") ? ", read-only" : "";
    if (type === "image" && source.startsWith("sha256:")) {
      const file = at(sent, text(at(mount, "ImageOptions", "Subpath")));
      found.set(`volumes: ${target}`, { value: text(at(file, 0)) || SENT, content: text(at(file, 1)) || source, changed: FILE_CHANGED });
    } else if (type === "volume") {
      const part = text(at(mount, "VolumeOptions", "Subpath"));
      const isAnonymous = !source || (source.startsWith(`${text(spec["Name"])}-`) && /-[0-9a-f]{8}(-\{\{.*)?$/.test(source));
      const name = isAnonymous ? "a volume without a name" : own(source).replace(HASH, "");
      found.set(`volumes: ${target}`, { value: name + (part && `/${part}`) + mode, content: source, changed: "another directory with the same name" });
    } else found.set(`volumes: ${target}`, { value: (source || type) + mode });
  }
}

/** What changes from one spec to another. Without `old`, all settings are new. */
export function differences(old: Json | undefined, next: Json, names: Names = {}): Change[] {
  const [before, after]: [Settings, Settings] = [old ? settings(old, names) : new Map(), settings(next, names)];
  const out: Change[] = [];
  for (const name of new Set([...after.keys(), ...before.keys()])) {
    const [was, is] = [before.get(name), after.get(name)];
    if (was?.changed === FILE_CHANGED && is?.changed === FILE_CHANGED && [was.value, is.value].includes(SENT)) {
      const file = is.value === SENT ? was.value : is.value;
      if (at(old, "Labels", DIGEST) !== at(next, "Labels", DIGEST)) out.push({ name: file === SENT ? name : file, old: "", new: "", note: "this file or another one of the service has changed" });
    } else if ((was?.value ?? "") !== (is?.value ?? "")) out.push({ name, old: was?.value ?? "", new: is?.value ?? "" });
    else if (was?.content && is?.content && was.content !== is.content) {
      out.push(is.changed === FILE_CHANGED ? { name: is.value, old: "", new: "", note: FILE_CHANGED } : { name, old: "", new: "", note: `${name.endsWith(` ${is.value}`) ? "" : `${is.value}: `}${is.changed}` });
    }
  }
  return out;
}
