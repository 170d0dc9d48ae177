// Containers, images and volumes of the daemon that serves this page. On a worker or without a swarm, this is the only content.
import { useCallback, useEffect, useState } from "preact/hooks";
import { call, get, stream } from "../core/api.ts";
import { bytes, seconds, short, withoutId } from "../core/format.ts";
import { isAdmin } from "../core/session.ts";
import type { Kind } from "../core/summary.ts";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { confirmAction } from "../parts/dialog.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { Tabs } from "../parts/tabs.tsx";
import { toast } from "../parts/toast.tsx";

interface Container {
  Id: string;
  Names: string[];
  Image: string;
  State: string;
  Status: string;
  Created: number;
  Ports?: { IP?: string; PublicPort?: number; PrivatePort: number; Type: string }[];
  Labels?: Record<string, string>;
}

interface Image {
  Id: string;
  RepoTags?: string[] | null;
  Created: number;
  Size: number;
  Containers?: number;
}

interface Volume {
  Name: string;
  Driver: string;
  CreatedAt?: string;
  Mountpoint: string;
}

/** Many events come at once, for example when a stack starts. One request after them is enough. */
const GATHER = 300;
const RETRY = 5000;

/** Requests a list, and again after each event of its type. */
function useList<T>(path: string, type: string, keyOf: (row: T) => string, pick: (body: never) => T[]) {
  const [state, setState] = useState<{ rows?: Map<string, T>; version: number; error: string }>({ version: 0, error: "" });
  const load = useCallback(async () => {
    try {
      const rows = new Map(pick(await get<never>(path)).map((row) => [keyOf(row), row]));
      setState((old) => ({ rows, version: old.version + 1, error: "" }));
    } catch (error) {
      setState((old) => ({ ...old, error: error instanceof Error ? error.message : String(error) }));
    }
  }, [path]);
  useEffect(() => {
    const abort = new AbortController();
    let timer = 0;
    const soon = (pause: number) => {
      clearTimeout(timer);
      timer = window.setTimeout(load, pause);
    };
    const follow = async () => {
      void load();
      const filters = encodeURIComponent(JSON.stringify({ type: [type] }));
      await stream(`/events?filters=${filters}`, () => soon(GATHER), abort.signal).catch(() => {});
      if (!abort.signal.aborted) timer = window.setTimeout(follow, RETRY);
    };
    void follow();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [load]);
  return state;
}

const nameOf = (c: Container) => (c.Names[0] ?? short(c.Id)).replace(/^\//, "");
const portsOf = (c: Container) => [...new Set((c.Ports ?? []).map((p) => `${p.PublicPort ? `${p.PublicPort}:` : ""}${p.PrivatePort}/${p.Type}`))].join(", ");

function kindOf(c: Container): Kind {
  if (c.State === "running") return /unhealthy/.test(c.Status) ? "failed" : "running";
  if (c.State === "restarting") return "starting";
  // Users and `docker stop` end a container with 0, 137 or 143.
  return c.State === "dead" || (c.State === "exited" && !/\((0|137|143)\)/.test(c.Status)) ? "failed" : "off";
}

const imageOf = (c: Container) => (c.Image.startsWith("sha256:") ? short(c.Image) : c.Image.replace(/@sha256:.*/, ""));

const CONTAINERS: Column<Container>[] = [
  { id: "state", title: "", width: "16px", cell: (c) => <Mark kind={kindOf(c)} label={c.State} />, sort: (c) => c.State },
  { id: "name", title: "Name", width: "minmax(9rem, 2fr)", cell: (c) => <Name container={c} />, sort: nameOf },
  { id: "image", title: "Image", width: "minmax(8rem, 2fr)", cell: (c) => <span class="soft">{imageOf(c)}</span>, sort: (c) => c.Image },
  { id: "status", title: "State", width: "minmax(9rem, 2fr)", cell: (c) => c.Status, sort: (c) => c.Status },
  { id: "ports", title: "Ports", width: "minmax(6rem, 1fr)", drop: 3, cell: portsOf, sort: portsOf },
  { id: "id", title: "ID", width: "7.5rem", drop: 5, cell: (c) => <code class="faint">{short(c.Id)}</code> },
];

/** Names of a swarm's containers end with the ID of their task, which matters less. */
function Name({ container }: { container: Container }) {
  const name = withoutId(nameOf(container));
  return <span title={nameOf(container)}><b>{name}</b><span class="faint">{nameOf(container).slice(name.length)}</span></span>;
}

const IMAGES: Column<Image>[] = [
  { id: "name", title: "Name", width: "minmax(10rem, 3fr)", cell: (i) => (i.RepoTags?.length ? <b>{i.RepoTags.join(", ")}</b> : <span class="faint">without a name</span>), sort: (i) => i.RepoTags?.[0] ?? "~" },
  { id: "size", title: "Size", width: "6rem", right: true, first: -1, cell: (i) => bytes(i.Size), sort: (i) => i.Size },
  { id: "created", title: "Built", width: "8rem", first: -1, cell: (i) => <Ago time={i.Created} />, sort: (i) => i.Created },
  { id: "id", title: "ID", width: "7.5rem", drop: 2, cell: (i) => <code class="faint">{short(i.Id)}</code> },
];

const VOLUMES: Column<Volume>[] = [
  { id: "name", title: "Name", width: "minmax(10rem, 2fr)", cell: (v) => <b>{v.Name}</b>, sort: (v) => v.Name },
  { id: "driver", title: "Driver", width: "6rem", cell: (v) => <span class="soft">{v.Driver}</span>, sort: (v) => v.Driver },
  { id: "created", title: "Created", width: "8rem", first: -1, cell: (v) => <Ago time={v.CreatedAt} />, sort: (v) => seconds(v.CreatedAt) },
  { id: "path", title: "Directory", width: "minmax(10rem, 3fr)", drop: 3, cell: (v) => <span class="soft">{v.Mountpoint}</span>, sort: (v) => v.Mountpoint },
];

async function act(container: Container, action: "start" | "restart"): Promise<void> {
  try {
    await call("POST", `/containers/${container.Id}/${action}`);
    toast(`${nameOf(container)}: ${action}ed`);
  } catch (error) {
    toast(error instanceof Error ? error.message : String(error), { bad: true });
  }
}

function stop(c: Container): void {
  confirmAction({ title: `Stop ${nameOf(c)}?`, label: "Stop", command: `docker stop ${nameOf(c)}`, run: () => call("POST", `/containers/${c.Id}/stop`) });
}

/** Removes a container, image or volume. */
function remove(noun: string, command: string, name: string, path: string): void {
  confirmAction({ title: `Remove the ${noun} ${name}?`, label: "Remove", danger: true, command: `docker ${command} ${name}`, typed: noun === "volume" ? name : undefined, run: () => call("DELETE", path) });
}

const ofTask = (c: Container) => !!c.Labels?.["com.docker.swarm.task.id"];
/** The managers replace containers of tasks, so they are changed through their service. */
const CONTAINER_ACTIONS: RowAction<Container>[] = [
  { key: "s", label: "start", run: (c) => void act(c, "start"), when: (c) => c.State !== "running" && !ofTask(c) },
  { key: "r", label: "restart", run: (c) => void act(c, "restart"), when: (c) => c.State === "running" && !ofTask(c) },
  { key: "t", label: "stop", run: stop, when: (c) => c.State === "running" && !ofTask(c) },
  { key: "Delete", label: "remove", run: (c) => remove("container", "rm", nameOf(c), `/containers/${c.Id}`), when: (c) => !ofTask(c) },
];
const IMAGE_ACTIONS: RowAction<Image>[] = [
  { key: "Delete", label: "remove", run: (i) => remove("image", "rmi", i.RepoTags?.[0] ?? short(i.Id), `/images/${encodeURIComponent(i.RepoTags?.[0] ?? i.Id)}`) },
];
const VOLUME_ACTIONS: RowAction<Volume>[] = [{ key: "Delete", label: "remove", run: (v) => remove("volume", "volume rm", v.Name, `/volumes/${encodeURIComponent(v.Name)}`) }];

const NO_CONTAINERS = new Map<string, never>();

export function ThisHost() {
  const containers = useList<Container>("/containers/json?all=1", "container", (c) => c.Id, (body) => body);
  const images = useList<Image>("/images/json", "image", (i) => i.Id, (body) => body);
  const volumes = useList<Volume>("/volumes", "volume", (v) => v.Name, (body: { Volumes?: Volume[] | null }) => body.Volumes ?? []);
  const change = isAdmin();
  const error = containers.error || images.error || volumes.error;
  const busy = (list: { rows?: unknown }, content: () => preact.JSX.Element) => (list.rows ? content() : <div class="empty" aria-busy={!error} />);
  return (
    <>
      {error && <p class="notice bad" role="alert">{error}</p>}
      <Tabs
        name="Objects of this host"
        tabs={[
          { id: "containers", title: "Containers", count: containers.rows?.size, content: () => busy(containers, () => (
            <List
              name="containers" rows={containers.rows ?? NO_CONTAINERS} version={containers.version} columns={CONTAINERS} sort="name" urgent={(c) => kindOf(c) === "failed"} actions={change ? CONTAINER_ACTIONS : []}
              fields={(c) => ({ name: nameOf(c), image: c.Image, state: c.State, port: portsOf(c) })} hint="Filter: name, state:running"
              small={(c) => <><span class="line1"><Mark kind={kindOf(c)} label={c.State} /><b>{withoutId(nameOf(c))}</b></span><span class="line2">{c.Status} · {imageOf(c)}</span></>}
              empty={<><h1>No containers yet</h1><p>Start one with:</p><Copy text="docker run --detach --publish 8080:80 nginx" /></>}
            />
          )) },
          { id: "images", title: "Images", count: images.rows?.size, content: () => busy(images, () => (
            <List
              name="images" rows={images.rows ?? NO_CONTAINERS} version={images.version} columns={IMAGES} sort="name" actions={change ? IMAGE_ACTIONS : []}
              fields={(i) => ({ name: i.RepoTags ?? [], id: i.Id })} hint="Filter: name"
              small={(i) => <><span class="line1"><b>{i.RepoTags?.[0] ?? short(i.Id)}</b></span><span class="line2">{bytes(i.Size)} · <Ago time={i.Created} /></span></>}
              empty={<><h1>No images yet</h1><p>They are pulled when a container needs them.</p></>}
            />
          )) },
          { id: "volumes", title: "Volumes", count: volumes.rows?.size, content: () => busy(volumes, () => (
            <List
              name="volumes" rows={volumes.rows ?? NO_CONTAINERS} version={volumes.version} columns={VOLUMES} sort="name" actions={change ? VOLUME_ACTIONS : []}
              fields={(v) => ({ name: v.Name, driver: v.Driver })} hint="Filter: name"
              small={(v) => <><span class="line1"><b>{v.Name}</b></span><span class="line2">{v.Driver} · <Ago time={v.CreatedAt} /></span></>}
              empty={<><h1>No volumes yet</h1><p>Data that outlives its container. Create one with:</p><Copy text="docker volume create data" /></>}
            />
          )) },
        ]}
      />
    </>
  );
}
