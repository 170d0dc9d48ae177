// The managers' message about a node that is ready, and the network doctor for one that others do not reach.
import { useEffect, useState } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { get } from "../core/api.ts";
import { usePolled } from "../core/polled.ts";
import { reachProblem } from "../core/problems.ts";
import type { Node } from "../core/rows.ts";
import { isAdmin } from "../core/session.ts";
import { store } from "../core/store.ts";
import { Copy } from "../parts/copy.tsx";
import { first, openDialog } from "../parts/dialog.tsx";
import { Mark } from "../parts/mark.tsx";
import { nodeName } from "../service/traits.tsx";

/** Part of the response of `GET /skep/v1/network/doctor`. */
interface Finding {
  Level: "ok" | "note" | "fault";
  Text: string;
  Commands: string[];
}

export function NodeNotice({ node }: { node: Node }) {
  // The rows lack this message: it also depends on the other nodes.
  const { value } = usePolled<{ Status?: { State?: string; Message?: string } }>(`/nodes/${node.ID}`, { read: get, pause: 2_000, isSmall: true });
  const reach = reachProblem(store, node);
  const message = value?.Status?.State === "ready" && value.Status.Message;
  if (node.State !== "ready" || (!reach && !message)) return null;
  return (
    <section class="notice bad d-protection" aria-label="Problem">
      <p>{reach && <b>{node.Name} {reach}. </b>}{message && message.charAt(0).toUpperCase() + message.slice(1)}</p>
      {reach && isAdmin() && <button type="button" onClick={() => openDialog("Network doctor", (close) => <Doctor close={close} />)}>Check the network…</button>}
    </section>
  );
}

function Doctor({ close }: { close: () => void }) {
  const [findings, setFindings] = useState<Finding[]>();
  const [error, setError] = useState("");
  useEffect(() => {
    const abort = new AbortController();
    get<{ Findings: Finding[] }>("/skep/v1/network/doctor", abort.signal).then(({ Findings }) => setFindings(["fault", "note"].flatMap((level) => Findings.filter((f) => f.Level === level))), (cause) => setError(String(cause.message ?? cause)));
    return () => abort.abort();
  }, []);
  return (
    <>
      <h2>The network as {nodeName(store.swarm?.NodeID ?? "")} sees it</h2>
      {error ? <p class="error" role="alert">{error}</p> : !findings ? <p class="faint">Probing the other nodes…</p> : findings.length === 0 && <p>This node finds no fault.</p>}
      {findings?.map((f, i) => (
        <div key={i} class="d-fields">
          <p><Mark kind={f.Level === "fault" ? "failed" : "waiting"} label={f.Level} /> {f.Text}</p>
          {f.Commands.map((command) => <Copy key={command} text={command} />)}
        </div>
      ))}
      <p>This command checks from all nodes, and reads the firewall of each:</p>
      <Copy text={skep("network", "doctor")} />
      <div class="buttons"><button type="button" ref={first} onClick={close}>Close</button></div>
    </>
  );
}
