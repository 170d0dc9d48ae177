// A service spec as readable facts. Pure functions.
//
// Facts have default values filled in, so a spec of Docker's client and the same spec of a Compose file do not differ. Fields that this file
// does not know are listed by their path: nothing that a user has set is hidden.
import { bytes } from "../core/format.ts";
import { quote } from "../actions/command.ts";
import { at, shortImage, text, type Json } from "../actions/spec.ts";

export interface Fact {
  group: string;
  name: string;
  value: string;
}

const SECOND = 1e9;
/** Docker's default for delays of restarts and for observing updated tasks. */
const DEFAULT_PERIOD = 5 * SECOND;

/** `1 min 30 s` from nanoseconds. */
export function period(nanoseconds: unknown): string {
  let rest = Math.round(Number(nanoseconds ?? 0) / 1e6);
  if (!rest) return "0 s";
  const parts: string[] = [];
  for (const [size, unit] of [[3_600_000, "h"], [60_000, "min"], [1000, "s"], [1, "ms"]] as const) {
    const whole = Math.floor(rest / size);
    if (whole) parts.push(`${whole} ${unit}`);
    rest -= whole * size;
  }
  return parts.join(" ");
}

/** A spec from which facts are taken, so that the remaining fields are known. */
class Reader {
  readonly facts: Fact[] = [];
  readonly rest: Json;
  constructor(spec: Json) {
    this.rest = structuredClone(spec);
  }

  take(...path: string[]): unknown {
    const name = path.pop() ?? "";
    const parent = at(this.rest, ...path) as Json | undefined;
    const value = parent?.[name];
    if (parent && typeof parent === "object") delete parent[name];
    return value;
  }

  list(...path: string[]): unknown[] {
    const value = this.take(...path);
    return Array.isArray(value) ? value : [];
  }

  map(...path: string[]): [string, string][] {
    const value = this.take(...path);
    return value && typeof value === "object" ? Object.entries(value).map(([k, v]) => [k, text(v)]) : [];
  }

  add(group: string, name: string, value: unknown): void {
    const shown = text(value);
    if (shown !== "") this.facts.push({ group, name, value: shown });
  }
}

/** Lists what a spec says, in the order in which people look for it. `network` returns the name of a network's ID. */
export function facts(spec: Json, network: (id: string) => string = (id) => id): Fact[] {
  const r = new Reader(spec);
  container(r);
  scale(r);
  access(r, network);
  resources(r);
  files(r);
  rollout(r, "Update", "UpdateConfig");
  rollout(r, "Rollback", "RollbackConfig");
  health(r);
  for (const [name, value] of r.map("Labels")) r.add("Labels", name, value || '""');
  for (const [name, value] of r.map("TaskTemplate", "ContainerSpec", "Labels")) r.add("Container labels", name, value || '""');
  // The counter of forced restarts says nothing about the service, and these are Docker's only values.
  r.take("TaskTemplate", "ForceUpdate");
  if (at(r.rest, "TaskTemplate", "Runtime") === "container") r.take("TaskTemplate", "Runtime");
  if (at(r.rest, "TaskTemplate", "ContainerSpec", "Isolation") === "default") r.take("TaskTemplate", "ContainerSpec", "Isolation");
  r.take("Name");
  others(r, r.rest, "");
  return r.facts;
}

const CONTAINER = ["TaskTemplate", "ContainerSpec"];

function container(r: Reader): void {
  const take = (name: string) => r.take(...CONTAINER, name);
  const group = "Container";
  r.add(group, "image", shortImage(text(take("Image"))));
  r.add(group, "command", words(r.list(...CONTAINER, "Command")));
  r.add(group, "arguments", words(r.list(...CONTAINER, "Args")));
  r.add(group, "working directory", take("Dir"));
  r.add(group, "user", take("User"));
  r.add(group, "hostname", take("Hostname"));
  r.add(group, "init process", take("Init"));
  r.add(group, "read-only", take("ReadOnly") === true ? "yes" : "");
  r.add(group, "terminal", take("TTY") === true ? "yes" : "");
  r.add(group, "stop signal", take("StopSignal"));
  const grace = take("StopGracePeriod");
  r.add(group, "stop grace period", grace === undefined ? "" : period(grace));
  for (const entry of r.list(...CONTAINER, "Env")) {
    const [name = "", ...value] = text(entry).split("=");
    r.add("Environment", name, value.join("=") || '""');
  }
}

function words(list: readonly unknown[]): string {
  return list.map((w) => quote(text(w))).join(" ");
}

function scale(r: Reader): void {
  const group = "Scale";
  const mode = (r.take("Mode") ?? {}) as Json;
  if (mode["Global"]) r.add(group, "mode", "global: one task on every node");
  else if (mode["GlobalJob"]) r.add(group, "mode", "global job: once on every node");
  else if (mode["ReplicatedJob"]) {
    r.add(group, "mode", "job");
    r.add(group, "completions", at(mode, "ReplicatedJob", "TotalCompletions") ?? 1);
    r.add(group, "max concurrent", at(mode, "ReplicatedJob", "MaxConcurrent"));
  } else r.add(group, "replicas", at(mode, "Replicated", "Replicas") ?? 1);
  const placement = (name: string) => r.list("TaskTemplate", "Placement", name);
  for (const rule of placement("Constraints")) r.add(group, `constraint ${text(rule).split(/\s*[!=]=/)[0]}`, rule);
  const spread = placement("Preferences").map((p) => at(p, "Spread", "SpreadDescriptor")).filter(Boolean);
  r.add(group, "spread over", spread.join(", then "));
  r.add(group, "max replicas per node", r.take("TaskTemplate", "Placement", "MaxReplicas") || "");
  // Derived from the image.
  r.take("TaskTemplate", "Placement", "Platforms");
  const policy = (r.take("TaskTemplate", "RestartPolicy") ?? {}) as Json;
  const condition = text(policy["Condition"] || "any");
  const job = mode["ReplicatedJob"] || mode["GlobalJob"];
  const attempts = policy["MaxAttempts"] ? `, ${policy["MaxAttempts"]} times at most` : "";
  const window = policy["Window"] ? ` in ${period(policy["Window"])}` : "";
  const names: Record<string, string> = { any: "always", "on-failure": "after a failure", none: "never" };
  if (!job || policy["Condition"]) {
    const delay = condition === "none" ? "" : `, after ${period(policy["Delay"] ?? DEFAULT_PERIOD)}`;
    r.add(group, "restart", (names[condition] ?? condition) + delay + attempts + window);
  }
}

function access(r: Reader, network: (id: string) => string): void {
  const group = "Network";
  for (const port of r.list("EndpointSpec", "Ports")) {
    const protocol = text(at(port, "Protocol") || "tcp");
    const host = at(port, "PublishMode") === "host" ? " on the task's node only" : "";
    r.add(group, `port ${text(at(port, "TargetPort"))}/${protocol}`, `published as ${text(at(port, "PublishedPort") || "a free port")}${host}`);
  }
  const mode = r.take("EndpointSpec", "Mode");
  if (mode && mode !== "vip") r.add(group, "addresses in DNS", mode === "dnsrr" ? "one for each task" : mode);
  // Old clients put networks next to the task template.
  for (const entry of [...r.list("TaskTemplate", "Networks"), ...r.list("Networks")]) {
    const aliases = at(entry, "Aliases");
    r.add(group, `network ${network(text(at(entry, "Target")))}`, Array.isArray(aliases) && aliases.length > 0 ? `as ${aliases.join(", ")}` : "connected");
  }
  for (const host of r.list(...CONTAINER, "Hosts")) r.add(group, `host ${text(host).split(/\s+/)[1] ?? ""}`, text(host).split(/\s+/)[0]);
}

function resources(r: Reader): void {
  for (const [key, word] of [["Reservations", "reservation"], ["Limits", "limit"]] as const) {
    const cpus = Number(r.take("TaskTemplate", "Resources", key, "NanoCPUs") ?? 0) / 1e9;
    const memory = Number(r.take("TaskTemplate", "Resources", key, "MemoryBytes") ?? 0);
    if (cpus) r.add("Resources", `CPU ${word}`, `${cpus} ${cpus === 1 ? "core" : "cores"}`);
    if (memory) r.add("Resources", `memory ${word}`, bytes(memory));
  }
}

function files(r: Reader): void {
  const group = "Files";
  for (const mount of r.list(...CONTAINER, "Mounts")) {
    const source = text(at(mount, "Source") || (at(mount, "Type") === "volume" ? "a new volume" : ""));
    const write = at(mount, "ReadOnly") ? ", read-only" : "";
    r.add(group, `mount ${text(at(mount, "Target"))}`, `${text(at(mount, "Type") || "bind")} ${source.replace(/^(sha256:\w{12})\w+$/, "$1")}`.trim() + write);
  }
  for (const [key, kind] of [["Secrets", "Secret"], ["Configs", "Config"]] as const) {
    for (const entry of r.list(...CONTAINER, key)) {
      const name = text(at(entry, `${kind}Name`));
      r.add(group, `${kind.toLowerCase()} ${name}`, `as ${text(at(entry, "File", "Name") || name)}`);
    }
  }
}

function rollout(r: Reader, group: string, key: string): void {
  const config = r.take(key) as Json | undefined;
  const { Parallelism = 1, Delay = 0, FailureAction = "pause", Monitor, MaxFailureRatio = 0, Order = "stop-first" } = config ?? {};
  const pace = Parallelism === 0 ? "all at once" : `${text(Parallelism)} at a time`;
  const order = Order === "start-first" ? "the new task starts first" : "the old task stops first";
  const plain = pace === "1 at a time" && !Delay && FailureAction === "pause" && !MaxFailureRatio && Order === "stop-first";
  if (plain && (!Monitor || Monitor === DEFAULT_PERIOD)) return;
  r.add(group, "parallelism", Delay ? `${pace}, ${period(Delay)} apart` : pace);
  r.add(group, "order", order);
  r.add(group, "on failure", FailureAction);
  r.add(group, "max failure ratio", MaxFailureRatio ? `${Math.round(Number(MaxFailureRatio) * 100)}%` : "");
  r.add(group, "monitoring period", period(Monitor || DEFAULT_PERIOD));
}

function health(r: Reader): void {
  const check = r.take(...CONTAINER, "Healthcheck") as Json | undefined;
  if (!check) return;
  const test = Array.isArray(check["Test"]) ? check["Test"] : [];
  r.add("Health check", "command", test[0] === "NONE" ? "none" : test[0] === "CMD-SHELL" ? test[1] : words(test.slice(1)));
  for (const [key, name] of [["Interval", "interval"], ["Timeout", "timeout"], ["StartPeriod", "start period"], ["StartInterval", "start interval"]] as const) {
    if (check[key]) r.add("Health check", name, period(check[key]));
  }
  r.add("Health check", "retries", check["Retries"] || "");
}

/** Adds the remaining fields that are not empty. */
function others(r: Reader, value: unknown, path: string): void {
  if (value === null || value === undefined || value === "" || value === 0 || value === false) return;
  if (typeof value !== "object") return r.add("Other", path, value);
  if (Array.isArray(value)) {
    if (value.length > 0) r.add("Other", path, value.every((v) => typeof v === "string") ? value.join(", ") : JSON.stringify(value));
    return;
  }
  for (const [name, inner] of Object.entries(value)) others(r, inner, path ? `${path}.${name}` : name);
}
