// All screens, by the first segment of their path. To add a screen, write a component and add a line here.
import type { ComponentType } from "preact";
import { store } from "./core/store.ts";
import { Home } from "./home/screen.tsx";
import { details, later } from "./parts/later.tsx";

export interface Screen {
  /** First segment of the path: `services` is `/ui/services` and everything below it. */
  path: string;
  title: string;
  /** Shown without further segments. */
  list: ComponentType;
  /** Shown with further segments, which are its `path`. */
  item?: ComponentType<{ path: string[] }>;
  /** Second key after `g`. */
  key?: string;
  /** Shown in the navigation. On a phone, only the screens with `phone` are; the others are in the menu. */
  nav?: boolean;
  phone?: boolean;
  /** Path of the entry of the navigation that stands for this screen. */
  below?: string;
  /** Number next to the title. */
  count?: () => number;
  /** True if the screen works without a swarm. */
  alone?: boolean;
}

/** Loads the remaining screens while the user looks at the first one. */
export const loadDetails = () => void details().catch(() => {});
export const ThisHost = later(details, (m) => m.ThisHost);
const Cluster = later(details, (m) => m.Cluster);
const Services = later(details, (m) => m.Services);
const Nodes = later(details, (m) => m.Nodes);
const Keys = later(details, (m) => m.Keys);
const NodeScreen = later(details, (m) => m.NodeScreen);
const ServiceScreen = later(details, (m) => m.ServiceScreen);
const StacksScreen = later(details, (m) => m.StacksScreen);
const StackScreen = later(details, (m) => m.StackScreen);
const Networks = later(details, (m) => m.Networks);
const Secrets = later(details, (m) => m.Secrets);
const Configs = later(details, (m) => m.Configs);
const Events = later(details, (m) => m.Events);
const LogsScreen = later(details, (m) => m.LogsScreen);
const Hosts = later(details, (m) => m.Hosts);
const HostScreen = later(details, (m) => m.HostScreen);
const Volumes = later(details, (m) => m.Volumes);
const VolumeScreen = later(details, (m) => m.VolumeScreen);
const Failures = later(details, (m) => m.Failures);

export const SCREENS: readonly Screen[] = [
  { path: "", title: "Applications", list: Home, key: "a", nav: true, phone: true },
  { path: "map", title: "Map", list: Cluster, key: "c", nav: true, phone: true },
  { path: "services", title: "Services", list: () => <Services />, item: ({ path }) => <ServiceScreen name={path[0] ?? ""} />, key: "s", nav: true, phone: true, count: () => store.Services.size },
  { path: "stacks", title: "Stacks", list: StacksScreen, item: ({ path }) => <StackScreen name={path[0] ?? ""} />, key: "t", below: "" },
  { path: "nodes", title: "Nodes", list: Nodes, item: NodeScreen, key: "n", nav: true, phone: true, count: () => store.Nodes.size },
  { path: "hosts", title: "Host names", list: Hosts, item: ({ path }) => <HostScreen address={path.join("/")} />, key: "o", nav: true },
  { path: "volumes", title: "Volumes", list: Volumes, item: ({ path }) => <VolumeScreen name={path[0] ?? ""} />, key: "v", nav: true },
  { path: "networks", title: "Networks", list: Networks, key: "w", nav: true },
  { path: "secrets", title: "Secrets", list: Secrets, key: "p", nav: true },
  { path: "configs", title: "Configs", list: Configs, key: "f", nav: true },
  { path: "events", title: "Events", list: Events, key: "e", nav: true, alone: true },
  { path: "this-host", title: "This host", list: ThisHost, key: "h", nav: true, alone: true },
  { path: "keys", title: "Keys of pipelines", list: () => <Keys />, below: "" },
  { path: "logs", title: "Logs", list: LogsScreen },
  { path: "failures", title: "Hosts that may not fail", list: Failures },
];
