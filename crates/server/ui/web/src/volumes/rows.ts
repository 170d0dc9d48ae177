// The volumes of the swarm, each with its state, and the protection that the swarm gives them.
import { useMemo } from "preact/hooks";
import { get } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { useStore } from "../core/draw.ts";
import { usePolled, type Polled } from "../core/polled.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import { useServices } from "../service/traits.tsx";
import { recordsOf, volumesOf, type Protection, type Volume, type VolumeRecord } from "./model.ts";

export function useVolumes(): Polled<Volume[]> {
  const version = useStore("Nodes");
  const services = useServices();
  const records = usePolled<VolumeRecord[]>(isAdmin() ? "/skep/v1/swarm-volumes" : undefined);
  const value = useMemo(() => {
    const known = isAdmin() ? records.value : services.value && recordsOf(services.value);
    return known && services.value && volumesOf(known, services.value, store.Nodes, now());
  }, [services.value, records.value, version]);
  return { value, error: records.error ?? services.error ?? "" };
}

export const useProtection = () => usePolled<Protection>("/skep/v1/recovery", { read: get, pause: 2_000, isSmall: true });
