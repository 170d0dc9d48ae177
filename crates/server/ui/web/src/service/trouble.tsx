// What is wrong with a service, above its tabs: a task that has just started again looks healthy in the list of tasks.
import { useEffect, useState } from "preact/hooks";
import { lineSocket } from "../core/api.ts";
import { count, duration } from "../core/format.ts";
import { onlyNode, serviceProblem } from "../core/problems.ts";
import type { Service } from "../core/rows.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { href, setParams } from "../core/url.ts";
import { restartService } from "../actions/service.tsx";
import { plain, type LogLine } from "../logs/line.ts";
import { useNow } from "../parts/ago.tsx";
import { Mark } from "../parts/mark.tsx";

/** Lines of the log that are shown. The cause of a failure is usually in the last ones. */
const LINES = 4;

export function Trouble({ service }: { service: Service }) {
  const now = useNow();
  const summary = store.summary(service.ID);
  const problem = serviceProblem(service, summary, now);
  if (!problem) return <Together service={service} />;
  const { failures, failed } = summary;
  return (
    <section class="notice bad d-trouble" aria-label="Problem">
      <p>
        <Mark kind={problem.kind} /> <b>{problem.text.charAt(0).toUpperCase() + problem.text.slice(1)}</b>
        {failures.count > 1 && <span class="soft"> {count(failures.count, "failure")} in the last {duration(now - failures.since)}</span>}
        {" "}<button type="button" class="d-link" onClick={() => setParams({ tab: "why", q: "", sort: "" })}>why</button>
      </p>
      {problem.kind === "failed" && failed && <LastLines task={failed.ID} />}
    </section>
  );
}

/** A service whose tasks are all on one node. This remains after a failure of the others, because tasks that run are not moved. */
function Together({ service }: { service: Service }) {
  const found = onlyNode(store, service);
  if (!found) return null;
  const { node, tasks } = found;
  return (
    <p class="notice" role="note">
      All {tasks} tasks run on <a href={href("nodes", node.Name)}>{node.Name}</a>. If it fails, none is left until others have started.
      {mayChange() && <>{" "}<button type="button" class="d-link" onClick={() => restartService(service)}>Restart</button> spreads them, unless constraints keep them there.</>}
    </p>
  );
}

/** The end of a task's log. Until the lines of the next failure have arrived, those of the previous one stay. */
export function LastLines({ task, tail = LINES }: { task: string; tail?: number }) {
  const [lines, setLines] = useState<string[]>([]);
  useEffect(() => {
    const found: string[] = [];
    const ws = lineSocket(`/skep/v1/logs?of=${encodeURIComponent(task)}&tail=${tail}`, (value) => {
      const { Line } = value as Partial<LogLine>;
      if (typeof Line === "string") found.push(plain(Line));
    });
    ws.addEventListener("close", () => found.length > 0 && setLines(found.slice(-tail)));
    return () => ws.close();
  }, [task]);
  return lines.length > 0 ? <pre aria-label="Last lines of the log">{lines.join("\n")}</pre> : null;
}
