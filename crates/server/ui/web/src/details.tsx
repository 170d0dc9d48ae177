// Screens that are loaded after the first view: see `later` in screens.tsx.
export { Cluster } from "./cluster/screen.tsx";
export { Hosts, HostScreen } from "./hosts/screen.tsx";
export { LogsScreen } from "./logs/screen.tsx";
export { Configs, Secrets } from "./screens/data.tsx";
export { Events } from "./screens/events.tsx";
export { Failures } from "./screens/failures.tsx";
export { Networks } from "./screens/networks.tsx";
export { NodeScreen } from "./screens/node.tsx";
export { Nodes } from "./screens/nodes.tsx";
export { Services } from "./screens/services.tsx";
export { ThisHost } from "./screens/this-host.tsx";
export { ServiceScreen } from "./service/screen.tsx";
export { Keys } from "./stacks/keys.tsx";
export { StackScreen, StacksScreen } from "./stacks/screen.tsx";
export { Drain } from "./volumes/drain.tsx";
export { NodeChange, RemoveNode } from "./volumes/node.tsx";
export { Volumes, VolumeScreen } from "./volumes/screen.tsx";
