// Restores a volume from its scheduled backups. The managers first choose the backups, and then restore exactly those that the user has seen.
import { useEffect, useState } from "preact/hooks";
import { skep } from "../actions/command.ts";
import { call } from "../core/api.ts";
import { now } from "../core/clock.ts";
import { bytes, duration, moment, seconds } from "../core/format.ts";
import { refresh } from "../core/polled.ts";
import { again } from "../core/request.ts";
import { store } from "../core/store.ts";
import { Confirm, openDialog } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { nodeName } from "../service/traits.tsx";
import { backupsPath, type Answer, type Stored } from "./backup.tsx";
import { NodeChoice, Permissions, permits, type Flag } from "./fields.tsx";
import { Progress, useFollower } from "./follow.tsx";
import { targets } from "./leaving.ts";
import { shortName, step, volumeTitle, type Volume } from "./model.ts";

const describe = (backup: Stored) => `${moment(seconds(backup.Time))} (${duration(now() - seconds(backup.Time))} ago, ${bytes(backup.Size)}${backup.Damage ? ", damaged" : ""})`;
const keyOf = (backup: Stored) => `${backup.Time} ${backup.Origin}`;
const exactly = (backup: Stored | undefined) => backup && { Until: Math.floor(seconds(backup.Time)), Origin: backup.Origin };

/** Returns the answer to exactly this request, never that to an earlier one. */
function useAnswer(target: string, body: object | undefined): { answer?: Answer; error?: string } {
  const key = body && JSON.stringify(body);
  const [state, setState] = useState<{ answer?: Answer; error?: string; key?: string }>({});
  useEffect(() => {
    if (!key) return;
    const abort = new AbortController();
    // Listing and choosing change nothing, so they may be sent again.
    again(() => call<Answer>("POST", target, body, abort.signal), abort.signal).then(
      (answer) => setState({ answer, key }),
      (error) => abort.signal.aborted || setState({ error: error.message, key }),
    );
    return () => abort.abort();
  }, [target, key]);
  return state.key === key ? state : {};
}

export function restoreVolume(volume: Volume): void {
  openDialog(`Restore ${volumeTitle(volume)}`, (close) => <Restore volume={volume} close={close} />);
}

function Restore({ volume, close }: { volume: Volume; close: () => void }) {
  const { Name, NodeID } = volume;
  const [node, setNode] = useState("");
  const [picked, setPicked] = useState("");
  const [flags, setFlags] = useState<Flag[]>([]);
  const { move, follow } = useFollower(`The managers continue the restore of ${Name}.`);
  const listed = useAnswer(backupsPath(Name, "list"), { Node: node });
  const backups = (listed.answer?.Backups ?? []).filter((b) => !b.Damaged).toReversed();
  // The newest backup may come from a volume that has started empty. Without a choice, the managers select the origin.
  const backup = backups.find((b) => keyOf(b) === picked);
  const body = backups.length > 0 ? { Node: node, ...exactly(backup), ...permits(flags) } : undefined;
  const { answer: chosen, error = listed.error ?? "" } = useAnswer(backupsPath(Name, "choose"), body);
  const run = async () => {
    if (chosen?.Services.length === 0) {
      // No service must be stopped, so the node restores the files within this request.
      await call("POST", backupsPath(Name, "to-volume"), { Node: chosen.NodeID, ...exactly(chosen.Backups[0]) }).finally(refresh);
      return toast(`${Name}: restored on ${chosen.Hostname}.`);
    }
    const begun = await call<Answer>("POST", backupsPath(Name, "restore"), { ...body, Node: chosen?.NodeID, Backups: chosen?.Backups });
    toast(step(await follow(Name, begun.ID), nodeName));
  };
  const options = [...(backup ? ["--at", `${backup.Time.slice(0, 19)}Z`, "--origin", backup.Origin] : []), ...(node ? ["--node", nodeName(node)] : []), ...flags];
  return (
    <Confirm title={`Restore ${volumeTitle(volume)}?`} label="Restore" danger outlasts={volume.Services.length === 0} typed={shortName(volume)} close={close} run={run} disabled={!chosen} command={skep("volume", "restore", ...options, Name)}>
      <fieldset class="d-fields" disabled={!!move}>
        <label class="field"><span>Backup</span>
          <select value={backup ? picked : ""} onChange={(e) => setPicked(e.currentTarget.value)}>
            <option value="">The last one</option>
            {backups.map((b) => <option key={keyOf(b)} value={keyOf(b)}>{describe(b)}</option>)}
          </select>
        </label>
        <NodeChoice label="Node" none="Chosen by the managers" nodes={targets(store.Nodes.values(), NodeID)} value={node} onChange={setNode} />
        <Permissions all={["--alone", "--repin"]} error={error} chosen={flags} onChange={setFlags} />
      </fieldset>
      {error ? <p class="error" role="alert">{error}</p>
        : chosen ? <Question volume={volume} chosen={chosen} listed={backups} />
        : listed.answer && !body ? <p class="error" role="alert">{Name} has no readable backup.</p>
        : <p class="d-forecast faint" aria-busy="true">Reading the backups…</p>}
      {volume.Backup?.Problem && <p class="waiting d-break">{volume.Backup.Problem.Text}</p>}
      <Progress move={move} />
    </Confirm>
  );
}

function Question({ volume, chosen, listed }: { volume: Volume; chosen: Answer; listed: readonly Stored[] }) {
  // Only the list reports damage.
  const damage = listed.find((one) => chosen.Backups.some((b) => b.Volume === one.Volume && keyOf(b) === keyOf(one)))?.Damage;
  const stopped = chosen.Services.filter((s) => s.HasTask).map((s) => s.Name).join(", ");
  return (
    <div class="d-forecast" role="status">
      {chosen.Backups.map((b) => <p key={b.Volume}><b>{b.Volume === volume.Name ? volumeTitle(volume) : b.Volume}</b> on {chosen.Hostname} gets the files of {describe(b)}.</p>)}
      {damage && <p class="failed">This backup is damaged: {damage}.</p>}
      <p>{stopped && `This restarts ${stopped} on ${chosen.Hostname}. `}Replaced files are kept for at least a day.</p>
    </div>
  );
}
