// Overlay networks with the services on them, and all published ports of the swarm.
import { useMemo } from "preact/hooks";
import { useStore } from "../core/draw.ts";
import { count } from "../core/format.ts";
import type { Network, Service } from "../core/rows.ts";
import { mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { ended } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { removeObject } from "../actions/remove.tsx";
import { Copy } from "../parts/copy.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { Mark } from "../parts/mark.tsx";
import { ServiceLinks } from "../parts/links.tsx";
import { Tabs } from "../parts/tabs.tsx";

/** Services on a network can reach each other. */
function members(network: Network): Service[] {
  return [...store.Services.values()].filter((s) => (network.Ingress ? (s.Ports?.length ?? 0) > 0 : s.Networks?.includes(network.ID)));
}

function endpoints(network: Network): number {
  let sum = 0;
  for (const service of members(network)) for (const task of store.tasksOf(service.ID).values()) if (!ended(task)) sum += 1;
  return sum;
}

/** Addresses in a subnet without those of the network and of broadcasts: `10.0.1.0/24` has 254. */
export function hosts(subnet: string): number {
  const prefix = Number(subnet.split("/")[1]);
  return subnet.includes(":") ? Infinity : Math.max(0, 2 ** (32 - prefix) - 2);
}

const flags = (n: Network) => [n.Ingress && "ingress", n.Encrypted && "encrypted", n.Internal && "internal", n.Attachable && "attachable"].filter((f) => !!f) as string[];

const NETWORKS: Column<Network>[] = [
  { id: "name", title: "Name", width: "minmax(9rem, 2fr)", cell: (n) => <b>{n.Name}</b>, sort: (n) => n.Name },
  { id: "driver", title: "Driver", width: "6rem", drop: 2, cell: (n) => <span class="soft">{n.Driver}</span>, sort: (n) => n.Driver ?? "" },
  { id: "subnet", title: "Subnet", width: "minmax(8rem, 3fr)", cell: (n) => (n.Subnets ?? []).join(", "), sort: (n) => n.Subnets?.[0] ?? "" },
  { id: "tasks", title: "Tasks", width: "5rem", right: true, first: -1, cell: endpoints, sort: endpoints },
  { id: "free", title: "Addresses", width: "6rem", right: true, drop: 3, first: -1, cell: (n) => size(n), sort: (n) => hosts(n.Subnets?.[0] ?? "/32") },
  { id: "services", title: "Connected services", width: "minmax(10rem, 4fr)", cell: (n) => <ServiceLinks services={members(n)} none="none" />, sort: (n) => members(n).length, first: -1 },
  { id: "options", title: "Options", width: "minmax(6rem, 1fr)", drop: 4, cell: (n) => <span class="soft">{flags(n).join(", ")}</span>, sort: (n) => flags(n).join() },
];

function size(network: Network) {
  const all = hosts(network.Subnets?.[0] ?? "/32");
  return <span class={endpoints(network) > all * 0.8 ? "waiting" : "soft"}>{Number.isFinite(all) ? all.toLocaleString("en") : "plenty"}</span>;
}

const REMOVE: RowAction<Network>[] = [{ key: "Delete", label: "remove", run: (n) => removeObject("network", n), when: (n) => !n.Ingress }];

interface Port {
  port: string;
  target: string;
  protocol: string;
  service: Service;
}

function ports(): Map<string, Port> {
  const found = new Map<string, Port>();
  for (const service of store.Services.values()) {
    for (const text of service.Ports ?? []) {
      const [, port = "", target = "", protocol = ""] = /^(?:(.*):)?(\d+)(?:\/(\w+))?$/.exec(text) ?? ["", text];
      found.set(`${service.ID} ${text}`, { port, target, protocol, service });
    }
  }
  return found;
}

const PORTS: Column<Port>[] = [
  { id: "port", title: "Port", width: "6rem", right: true, cell: (p) => <b>{p.port || "any"}</b>, sort: (p) => Number(p.port) || 0 },
  { id: "protocol", title: "Protocol", width: "6rem", cell: (p) => <span class="soft">{p.protocol || "tcp"}</span>, sort: (p) => p.protocol },
  { id: "service", title: "Service", width: "minmax(9rem, 3fr)", cell: (p) => <><Mark kind={store.summary(p.service.ID).kind} /> {p.service.Name}</>, sort: (p) => p.service.Name },
  { id: "target", title: "Container port", width: "minmax(8rem, 3fr)", cell: (p) => p.target, sort: (p) => Number(p.target) || 0 },
];

export function Networks() {
  const version = useStore("Networks", "Services", "Tasks");
  const services = useStore("Services");
  const published = useMemo(ports, [services]);
  return (
    <Tabs
      name="Networks and ports"
      tabs={[
        { id: "networks", title: "Networks", count: store.Networks.size, content: () => <All version={version} /> },
        { id: "ports", title: "Published ports", count: published.size, content: () => <Published ports={published} version={version} /> },
      ]}
    />
  );
}

function All({ version }: { version: number }) {
  return (
    <List
      name="networks" rows={store.Networks} version={version} columns={NETWORKS} sort="name" actions={mayChange() ? REMOVE : []}
      fields={(n) => ({ name: n.Name, stack: n.Stack ?? "", subnet: n.Subnets ?? [], service: members(n).map((s) => s.Name), option: flags(n) })}
      hint="Filter: name, option:encrypted"
      small={(n) => <><span class="line1"><b>{n.Name}</b><span class="soft">{count(endpoints(n), "task")}</span></span><span class="line2">{n.Subnets?.join(", ")} {flags(n).join(", ")}</span></>}
      empty={<><h1>No networks yet</h1><p>Services on the same overlay network reach each other by name. Create one with:</p><Copy text="skep network create --driver overlay backend" /></>}
    />
  );
}

function Published({ ports, version }: { ports: ReadonlyMap<string, Port>; version: number }) {
  return (
    <List
      name="ports" rows={ports} version={version} columns={PORTS} sort="port" href={(p) => href("services", p.service.Name)} label={(p) => `${p.port} of ${p.service.Name}`}
      fields={(p) => ({ port: p.port, service: p.service.Name, stack: p.service.Stack ?? "" })}
      small={(p) => <><span class="line1"><b>{p.port}</b><span class="soft">{p.protocol}</span></span><span class="line2">{p.service.Name}, port {p.target}</span></>}
      empty={<><h1>No published ports</h1><p>Every node answers on a published port. Publish one with:</p><Copy text="skep service update --publish-add 8080:80 web" /></>}
    />
  );
}
