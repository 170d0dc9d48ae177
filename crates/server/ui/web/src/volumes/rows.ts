// The volumes of the swarm, each with its state, and the protection that the swarm gives them.
import { useMemo } from "preact/hooks";
import { get } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { usePolled, type Polled } from "../core/polled.ts";
import { isAdmin } from "../core/session.ts";
import { useData, useServices } from "../service/traits.tsx";
import { volumesOf, type Protection, type Volume, type VolumeRecord } from "./model.ts";

export function useVolumes(): Polled<Volume[]> {
  const [data, services] = [useData(), useServices()];
  const records = usePolled<VolumeRecord[]>(isAdmin() ? "/skep/v1/swarm-volumes" : undefined);
  const value = useMemo(() => data.value && volumesOf(data.value, records.value ?? [], services.value ?? [], now()), [data.value, records.value, services.value]);
  // Without its record, a volume would seem to have no directory, and services that do not wait for it.
  return { value: isAdmin() && !records.value && !records.error ? undefined : value, error: data.error ?? records.error ?? services.error ?? "" };
}

export const useProtection = () => usePolled<Protection>("/skep/v1/recovery", { read: get, pause: 2_000, isSmall: true });
