// The load that autoscaling follows, with its target and the number of tasks. The leader records it, so it includes removed tasks.
import { useMemo } from "preact/hooks";
import { get } from "../core/api.ts";
import { usePolled } from "../core/polled.ts";
import { Figure } from "./load.tsx";
import type { Unit, Values } from "./plot.ts";

/** Response of `GET /skep/v1/services/ID/scale-history`. */
interface ScaleHistory {
  Start: number;
  Step: number;
  Replicas: Values;
  Targets: { Metric: string; Target: number; Averages: Values }[];
}

/** The leader measures the load at this interval, in milliseconds. */
const INTERVAL = 15_000;
const TITLES: Record<string, string> = { cpu: "CPU", memory: "Memory", connections: "Connections", accepts: "New connections per second", value: "Share of the value" };

export function ScaleCharts({ id }: { id: string }) {
  const { value, error } = usePolled<ScaleHistory>(`/skep/v1/services/${id}/scale-history`, { read: get, pause: INTERVAL });
  if (error) return <p class="error" role="alert">{error}</p>;
  if (!value) return <div aria-busy="true" />;
  if (value.Replicas.every((tasks) => tasks === null)) return <p class="soft">The leader has recorded no load yet. It does so while the service has tasks.</p>;
  return (
    <>
      {value.Targets.map(({ Metric, Target, Averages }) => (
        <Line key={Metric} of={value} title={TITLES[Metric] ?? Metric} unit={Metric === "cpu" || Metric === "memory" ? Metric : "count"} values={Averages} target={Target} />
      ))}
      <Line of={value} title="Tasks" unit="tasks" values={value.Replicas} target={0} />
    </>
  );
}

function Line({ of: { Start, Step }, title, unit, values, target }: { of: ScaleHistory; title: string; unit: Unit; values: Values; target: number }) {
  const field = unit === "cpu" ? "Cpu" : unit === "memory" ? "Memory" : "Count";
  const history = useMemo(() => ({ Start, Step, Series: [{ ID: "", Name: unit === "tasks" ? "tasks" : "average of the tasks", [field]: values }] }), [values]);
  const extras = useMemo(() => ({ target, changes: [] }), [target]);
  return <Figure title={title} kind={unit} history={history} extras={extras} />;
}
