// What the swarm would lose with each of its nodes.
import { count } from "../core/format.ts";
import { href } from "../core/url.ts";
import { useFailures } from "../home/answers.tsx";
import { Pending, Stale } from "../parts/pending.tsx";

export function Failures() {
  const { value, error } = useFailures();
  if (!value) return <Pending error={error} />;
  const needed = value.Nodes.filter((n) => n.Problems.length > 0 || n.Failovers);
  return (
    <>
      <Stale error={error} />
      <div class="d-page">
        {needed.every((n) => n.Problems.length === 0) && <p>Any single host may fail.</p>}
        {needed.map((node) => (
          <section key={node.NodeID} class="d-card">
            <h2>If <a href={href("nodes", node.Hostname)}>{node.Hostname}</a> fails</h2>
            {node.Failovers?.map((text) => <p key={text}>{text}</p>)}
            {node.Problems.map((p, i) => <div key={i}><p>{p.Text}</p>{p.Advice && <p class="soft">{p.Advice}</p>}</div>)}
          </section>
        ))}
        {!!value.Unchecked && <p class="soft">Not checked: {count(value.Unchecked, "node")}.</p>}
      </div>
    </>
  );
}
