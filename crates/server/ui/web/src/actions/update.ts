// Changes of services through the Engine API. A promise is fulfilled only after the managers have committed the change.
import { call, get } from "../core/api.ts";
import type { Service } from "../core/rows.ts";
import { toast } from "../parts/toast.tsx";
import { tagged, withImage, image, at, type Inspected, type Json } from "./spec.ts";

export function inspect(id: string, signal?: AbortSignal): Promise<Inspected> {
  return get<Inspected>(`/services/${encodeURIComponent(id)}`, signal);
}

async function send(service: Inspected, spec: Json, rollback = ""): Promise<void> {
  const query = `version=${service.Version.Index}&registryAuthFrom=spec${rollback}`;
  await call("POST", `/services/${service.ID}/update?${query}`, spec);
}

/** Changes the present spec of a service. Returns the service as it was. */
export async function change(id: string, edit: (spec: Json) => Json | Promise<Json>): Promise<Inspected> {
  const service = await inspect(id);
  await send(service, await edit(service.Spec));
  return service;
}

/** Returns to the previous spec. Returns the service as it was. */
export async function rollBackNow(id: string): Promise<Inspected> {
  const service = await inspect(id);
  await send(service, service.Spec, "&rollback=previous");
  return service;
}

/** Offers to undo a change for 30 s. The old spec is restored only if nobody has changed the service since. */
export async function offerUndo(row: Service, text: string, before: Inspected): Promise<void> {
  let after: string;
  try {
    after = JSON.stringify((await inspect(row.ID)).Spec);
  } catch {
    // The change itself has been committed, so this is no failure of it.
    return toast(text);
  }
  const undo = async () => {
    const now = await inspect(row.ID);
    if (JSON.stringify(now.Spec) !== after) throw new Error(`${row.Name} has changed since. Nothing was undone.`);
    await send(now, before.Spec);
    toast(`${row.Name}: the previous settings are restored.`);
  };
  toast(text, { action: { label: "Undo", run: () => void undo().catch((e) => toast(String(e.message ?? e), { bad: true })) } });
}

/** Sets an image with the digest that its registry reports, as `docker service update` does, so that all nodes run the same one. */
export async function pinned(spec: Json, name: string): Promise<{ spec: Json; warning: string }> {
  const full = tagged(name);
  if (full.includes("@")) return { spec: withImage(spec, full), warning: "" };
  try {
    const found = await get<Json>(`/distribution/${full.split("/").map(encodeURIComponent).join("/")}/json`);
    const digest = at(found, "Descriptor", "digest");
    if (typeof digest === "string" && digest.startsWith("sha256:")) return { spec: withImage(spec, `${full}@${digest}`), warning: "" };
  } catch {
    // The nodes may still have the image, or reach a registry that the manager does not.
  }
  const now = image(withImage(spec, full));
  return { spec: withImage(spec, full), warning: `No registry reported a digest for ${now}. Nodes may run different versions of it.` };
}
