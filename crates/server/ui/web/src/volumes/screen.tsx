// Volumes of the swarm: holder, users, backups, standby and other copies.
import { useMemo } from "preact/hooks";
import { now } from "../core/clock.ts";
import { useStore } from "../core/draw.ts";
import { bytes, duration, seconds } from "../core/format.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { bad, SEVERITY } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { Copy } from "../parts/copy.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Pending, Stale } from "../parts/pending.tsx";
import { Facts, Title } from "../parts/title.tsx";
import { nodeName } from "../service/traits.tsx";
import { backUp, checkBackups } from "./backup.tsx";
import { Progress } from "./follow.tsx";
import { backupState, checkState, PREVIEW, problemState, standbyState, step, volumeTitle, type State, type Volume } from "./model.ts";
import { moveVolume } from "./move.tsx";
import { ProtectionNotice } from "./protect.tsx";
import { restoreVolume } from "./restore.tsx";
import { useVolumes } from "./rows.ts";

const holder = (v: Volume) => (v.NodeID ? nodeName(v.NodeID) : "");
const canMove = (v: Volume) => v.Services.length > 0 && !v.move;
const canRestore = (v: Volume) => !!v.Backup && (v.Backup.IsScheduled || v.Services.length === 0) && !v.Backup.IsDump && !v.move;
const canBackUp = (v: Volume) => !!v.Backup?.IsScheduled && !v.move;
const stateWord = (v: Volume) => v.text || "backed up";

const Words = ({ state }: { state: State }) => <span class={state.kind === "running" ? undefined : state.kind} title={state.text}>{state.text}</span>;
const Saved = ({ volume: v }: { volume: Volume }) => (v.Backup || v.Services.length > 0 ? <>{v.Backup?.IsDump && "dump: "}<Words state={v.IsPreview ? PREVIEW : backupState(v.Backup, now())} /></> : null);
const Standby = ({ volume: v }: { volume: Volume }) => (v.Standby ? <Words state={standbyState(v.Standby, nodeName)} /> : <span class="faint">none</span>);
const Users = ({ volume: v }: { volume: Volume }) => (
  v.Services.length > 0 ? <>{v.Services.map((name, i) => <span key={name}>{i > 0 && ", "}<a href={href("services", name)}>{name}</a></span>)}</> : <span class="faint">no service</span>
);
const Holder = ({ volume: v }: { volume: Volume }) => (v.move ? <Words state={{ kind: "starting", text: step(v.move, nodeName) }} /> : v.kind === "lost" || v.Problems[0]?.Reason === "files-missing" ? <Words state={v} /> : <>{holder(v)}</>);

const COLUMNS: Column<Volume>[] = [
  { id: "state", title: "", width: "16px", cell: (v) => <Mark kind={v.kind} label={stateWord(v)} />, sort: (v) => SEVERITY.indexOf(v.kind) },
  { id: "name", title: "Name", width: "minmax(9rem, 3fr)", cell: (v) => <b title={v.Directory}>{volumeTitle(v)}</b>, sort: volumeTitle },
  { id: "node", title: "Node", width: "minmax(7rem, 1.5fr)", cell: (v) => <Holder volume={v} />, sort: holder },
  { id: "services", title: "Used by", width: "minmax(8rem, 1.5fr)", drop: 1, cell: (v) => <Users volume={v} />, sort: (v) => v.Services.join() },
  { id: "backup", title: "Last verified backup", width: "minmax(10rem, 3fr)", cell: (v) => <Saved volume={v} />, sort: (v) => seconds(v.Backup?.Time ?? undefined) },
  { id: "standby", title: "Standby", width: "minmax(10rem, 3fr)", drop: 2, cell: (v) => <Standby volume={v} /> },
];

const ACTIONS: RowAction<Volume>[] = [
  { key: "b", label: "back up", run: backUp, when: canBackUp },
  { key: "r", label: "restore", run: restoreVolume, when: canRestore },
  { key: "m", label: "move", run: moveVolume, when: canMove },
];

export function Volumes() {
  const { value, error } = useVolumes();
  const rows = useMemo(() => new Map(value?.map((v) => [v.Name, v])), [value]);
  if (!value) return <Pending error={error} />;
  return (
    <>
      <Stale error={error} />
      <ProtectionNotice />
      <List
        name="volumes" rows={rows} version={0} columns={COLUMNS} sort="name" urgent={(v) => bad(v.kind)} actions={mayChange() ? ACTIONS : []}
        href={(v) => href("volumes", v.Name)} label={volumeTitle} hint="Filter: name, node:m1, state:bad"
        fields={(v) => ({ name: [v.Name, v.Directory ?? ""], node: holder(v), service: v.Services, state: bad(v.kind) ? "bad" : "ok" })}
        small={(v) => <><span class="line1"><Mark kind={v.kind} label={stateWord(v)} /><b>{volumeTitle(v)}</b>{holder(v)}</span><span class="line2">{v.text ? <Words state={v} /> : <>backup <Saved volume={v} /></>}</span></>}
        empty={<><h2>No volumes yet</h2><p>The managers record a volume when a task mounts it:</p><Copy text="skep service create --name db --mount src=data,dst=/data IMAGE" /></>}
      />
    </>
  );
}

export function VolumeScreen({ name }: { name: string }) {
  useStore("Managers");
  const { value, error } = useVolumes();
  if (!value) return <Pending error={error} />;
  const volume = value.find((v) => v.Name === name);
  if (!volume) return <div class="empty"><h1>There is no volume {name}</h1><p><a href={href("volumes")}>All volumes</a></p></div>;
  const backup = volume.Backup;
  const home = volume.Copies?.find((copy) => copy.IsDirectory)?.NodeID;
  return (
    <>
      <Stale error={error} />
      <Title kind={volume.kind} state={stateWord(volume)} name={volumeTitle(volume)} note={volume.text}>
        {isAdmin() && (
          <fieldset class="buttons d-below" disabled={!mayChange()} aria-label="Actions">
            <button type="button" disabled={!canBackUp(volume)} onClick={() => backUp(volume)}>Back up…</button>
            <button type="button" disabled={!backup?.IsScheduled} onClick={() => checkBackups(volume)}>Check…</button>
            <button type="button" disabled={!canRestore(volume)} onClick={() => restoreVolume(volume)}>Restore…</button>
            <button type="button" disabled={!canMove(volume)} onClick={() => moveVolume(volume)}>Move…</button>
            {home && <button type="button" disabled={!canMove(volume) || store.Nodes.get(home)?.State !== "ready" || store.Nodes.get(home)?.Availability !== "active"} onClick={() => moveVolume(volume, home)}>Move back…</button>}
          </fieldset>
        )}
      </Title>
      <div class="d-page">
        <Progress move={volume.move} />
        <Facts
          facts={[
            ["Directory", volume.Directory],
            ["Volume", volume.Directory && name],
            ["Node", holder(volume)],
            ["Used by", <Users volume={volume} />],
            ["Last verified backup", (backup || volume.Services.length > 0) && <><Saved volume={volume} />{backup?.Time && backup.IsRunning && "; one is being made"}</>],
            ["Last full check", backup?.Time && backup.IsScheduled && <Words state={checkState(backup, now())} />],
            ["Target", backup?.To],
            ["Size of the backup", backup?.Time && bytes(backup.Size)],
            ["Next backup", backup?.Next && `in ${duration(seconds(backup.Next) - now())}`],
            ["Standby", <Standby volume={volume} />],
            ["Other copies", volume.Copies?.map((copy) => nodeName(copy.NodeID)).join(", ")],
          ]}
        />
        {home && <p class="waiting">The current files are on {holder(volume)}, in the data root of Skep. The directory {volume.Directory} on {nodeName(home)} gets them when the volume moves back.</p>}
        {volume.Problems.map((p) => <p key={p.Reason} class={problemState(p).kind === "waiting" ? "waiting" : "error"}>{p.Text}{p.Remedy && <>. Next step: <code>{p.Remedy}</code></>}</p>)}
        {backup && !backup.IsScheduled && <p class="soft">Its backups have ended. To restore the last one, run <code>skep volume restore {name}</code>.</p>}
        {backup?.IsDump && <p class="soft">The backups contain the output of a command instead of the files, so the page cannot restore them.</p>}
        {!backup?.IsScheduled && !volume.IsPreview && volume.Services.length > 0 && <p class="soft">If the swarm is protected, <code>skep why {volume.Services[0]}</code> names the cause of missing backups.</p>}
      </div>
    </>
  );
}
