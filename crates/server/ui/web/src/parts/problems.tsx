// Present problems of nodes and services, a sentence for each.
import { useStore, useThrottled } from "../core/draw.ts";
import type { Problem } from "../core/problems.ts";
import { store, type Store } from "../core/store.ts";
import { href } from "../core/url.ts";
import { useNow } from "./ago.tsx";
import { Mark } from "./mark.tsx";

/** More problems at once have a common cause, which the first ones show. */
const MAX_PROBLEMS = 4;

export function Problems({ find }: { find: (store: Store, now: number) => Problem[] }) {
  const version = useStore("Services", "Tasks", "Nodes");
  const now = useNow();
  const found = useThrottled(() => find(store, now), version, [Math.floor(now)]);
  return found.length === 0 ? null : <section class="problems" aria-label="Problems"><ProblemLines list={found} /></section>;
}

export function ProblemLines({ list }: { list: readonly Problem[] }) {
  const next = list[MAX_PROBLEMS];
  return (
    <ul class="lines">
      {list.slice(0, MAX_PROBLEMS).map((p) => <Line key={p.subject.node?.ID ?? p.subject.service?.ID} problem={p} />)}
      {next && <li><a class="rest" href={next.subject.node ? href("nodes") : `${href("services")}?q=state:bad`}>{list.length - MAX_PROBLEMS} more</a></li>}
    </ul>
  );
}

function Line({ problem }: { problem: Problem }) {
  const { node, service } = problem.subject;
  const target = node ? href("nodes", node.Name) : href("services", service?.Name ?? "");
  return (
    <li>
      <Mark kind={problem.kind} />
      <span class="sentence">
        <a href={target}><b>{node?.Name ?? service?.Name}</b></a>{node ? " " : ": "}{problem.text}
        {service && <span class="links"><a href={`${target}?tab=why`}>why</a><a href={`${target}?tab=logs`}>logs</a></span>}
      </span>
    </li>
  );
}
