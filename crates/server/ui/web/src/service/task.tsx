// One task, opened from the map or from a node: its state, and why it does not run.
import { useEffect, useState } from "preact/hooks";
import { get } from "../core/api.ts";
import type { Service, Task } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { kindOf, taskName } from "../core/summary.ts";
import { setParams } from "../core/url.ts";
import { Ago } from "../parts/ago.tsx";
import { Mark } from "../parts/mark.tsx";

export function OpenTask({ id, service }: { id: string; service: Service }) {
  const task = store.Tasks.get(id);
  const [lines, setLines] = useState<string[]>([]);
  useEffect(() => {
    const abort = new AbortController();
    get<{ Lines?: string[] }>(`/skep/v1/why/${encodeURIComponent(id)}`, abort.signal).then((a) => setLines(a.Lines ?? []), () => setLines([]));
    return () => abort.abort();
  }, [id, task]);
  return (
    <div class="d-card d-open-task">
      {task ? <Head task={task} service={service} /> : <p>This task has been replaced.</p>}
      {task && lines.map((line, i) => <p key={i} class="soft">{line.trim()}</p>)}
      <button type="button" class="icon" aria-label="Close" onClick={() => setParams({ task: "" })}>×</button>
    </div>
  );
}

function Head({ task, service }: { task: Task; service: Service }) {
  const node = store.Nodes.get(task.Node ?? "");
  return (
    <h2>
      <Mark kind={kindOf(task, node)} /> {taskName(task, service, node)}
      <span class="soft d-plain"> {task.State} {node && `on ${node.Name}`} · <Ago time={task.Since} ago={false} /></span>
    </h2>
  );
}
