// Service specs as the Engine API returns them, and the changes that the page makes to them. Pure functions.

/** A JSON object whose fields are only known to the Engine API. */
export type Json = { [name: string]: unknown };

/** Response of `GET /services/ID`. */
export interface Inspected {
  ID: string;
  Version: { Index: number };
  CreatedAt?: string;
  UpdatedAt?: string;
  Spec: Json;
  PreviousSpec?: Json;
  UpdateStatus?: { State?: string; Message?: string };
}

/** Value at a path of field names, or `undefined`. */
export function at(value: unknown, ...path: readonly (string | number)[]): unknown {
  let found = value;
  for (const name of path) found = found && typeof found === "object" ? (found as Json)[name] : undefined;
  return found;
}

export function text(value: unknown): string {
  return value === undefined || value === null ? "" : String(value);
}

/** Returns a copy of `value` with another value at `path`. Missing objects on the way are created. */
export function put(value: Json, path: readonly string[], next: unknown): Json {
  const [name = "", ...rest] = path;
  const inner = value[name];
  const object = inner && typeof inner === "object" ? (inner as Json) : {};
  return { ...value, [name]: rest.length > 0 ? put(object, rest, next) : next };
}

export function replicas(spec: Json): number | undefined {
  const found = at(spec, "Mode", "Replicated", "Replicas");
  return typeof found === "number" ? found : undefined;
}

export function scaled(spec: Json, count: number): Json {
  return put(spec, ["Mode", "Replicated", "Replicas"], count);
}

export function image(spec: Json): string {
  return text(at(spec, "TaskTemplate", "ContainerSpec", "Image"));
}

/** Another image. The platforms belong to the old image and are removed with it. */
export function withImage(spec: Json, name: string): Json {
  const changed = put(spec, ["TaskTemplate", "ContainerSpec", "Image"], name);
  const placement = at(changed, "TaskTemplate", "Placement");
  if (at(placement, "Platforms") === undefined) return changed;
  const { Platforms: _, ...rest } = placement as Json;
  return put(changed, ["TaskTemplate", "Placement"], rest);
}

/** The same spec with a higher counter, which replaces all tasks. */
export function restarted(spec: Json): Json {
  return put(spec, ["TaskTemplate", "ForceUpdate"], Number(at(spec, "TaskTemplate", "ForceUpdate") ?? 0) + 1);
}

/** Sets a label of the service. An empty value removes it. */
export function withLabel(spec: Json, name: string, value: string): Json {
  const { [name]: _, ...others } = (spec["Labels"] ?? {}) as Json;
  return { ...spec, Labels: value ? { ...others, [name]: value } : others };
}

/** An image without its digest: `nginx:1.27`. */
export function shortImage(name: string): string {
  return name.replace(/@sha256:[0-9a-f]+$/, "");
}

/** Appends the tag `latest` if the image has neither tag nor digest. */
export function tagged(name: string): string {
  const last = name.slice(name.lastIndexOf("/") + 1);
  return /[:@]/.test(last) ? name : `${name}:latest`;
}
