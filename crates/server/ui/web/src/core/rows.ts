// Rows of the watch stream, as sent by `GET /skep/v1/watch/all`. An absent field means empty, 0 or false. Times are seconds since 1970.

export interface Service {
  ID: string;
  Name: string;
  Stack?: string;
  Image?: string;
  Mode?: "replicated" | "global" | "replicated-job" | "global-job";
  Replicas?: number;
  /** Number of earlier runs of a job. */
  Iteration?: number;
  Ports?: string[];
  Created?: number;
  Updated?: number;
  Version?: number;
  Update?: { State?: string; Started?: number; Completed?: number; Message?: string };
  /** Reserved cores. */
  Cpu?: number;
  /** Reserved bytes. */
  Memory?: number;
  Networks?: string[];
  Secrets?: string[];
  Configs?: string[];
  CanRollBack?: boolean;
}

export interface Task {
  ID: string;
  Service?: string;
  Slot?: number;
  /** The run of a job to which the task belongs. */
  Iteration?: number;
  Node?: string;
  State: string;
  Desired: string;
  Since?: number;
  /** Only while the task waits for a node. Each attempt to find one changes `Since`. */
  Created?: number;
  Err?: string;
  /** Only if it differs from the service's image. */
  Image?: string;
}

export interface Node {
  ID: string;
  Name: string;
  Role?: "manager" | "observer" | "worker";
  Leader?: boolean;
  Reachable?: boolean;
  State?: "ready" | "down" | "unknown" | "disconnected";
  Since?: number;
  Message?: string;
  FullDisk?: boolean;
  DiskError?: string;
  /** The largest data on a disk that is full, or almost. */
  DiskWarning?: string;
  Warning?: string;
  /** Most other nodes do not reach it. */
  CutOff?: boolean;
  /** IDs of the nodes that do not answer its probes. */
  Silent?: string[];
  Availability?: "active" | "pause" | "drain";
  Address?: string;
  Version?: string;
  Os?: string;
  Arch?: string;
  Cpus?: number;
  Memory?: number;
  Labels?: Record<string, string>;
}

export interface Network {
  ID: string;
  Name: string;
  Stack?: string;
  Driver?: string;
  Scope?: string;
  Subnets?: string[];
  Ingress?: boolean;
  Internal?: boolean;
  Attachable?: boolean;
  Encrypted?: boolean;
}

/** A secret or a config. Contents are never sent. */
export interface Data {
  ID: string;
  Name: string;
  Stack?: string;
  Created?: number;
  Updated?: number;
}

export interface Rows {
  Services: Service;
  Tasks: Task;
  Nodes: Node;
  Networks: Network;
  Secrets: Data;
  Configs: Data;
}

export type Table = keyof Rows;
export const TABLES: readonly Table[] = ["Services", "Tasks", "Nodes", "Networks", "Secrets", "Configs"];

export interface Swarm {
  State: "active" | "inactive" | "pending" | "locked" | "error";
  Role?: "manager" | "worker";
  NodeID?: string;
  ClusterID?: string;
  Name?: string;
  Managers?: string[];
  Error?: string;
}

export interface Managers {
  Quorum: boolean;
  Reachable: number;
  Total: number;
  Leader?: string;
}

/** Used cores and bytes. */
export type Usage = [cpu: number, memory: number];

/** Response of `GET /skep/v1/watch/all`. */
export type Snapshot = { Index: number; Time?: string; Swarm: Swarm } & { [T in Table]?: Rows[T][] };

/** One line of the stream. */
export interface Change {
  Index?: number;
  Time?: string;
  Set?: { [T in Table]?: Rows[T][] };
  Gone?: { [T in Table]?: string[] };
  Restart?: boolean;
  Managers?: Managers;
  Load?: { Tasks?: Record<string, Usage>; Nodes?: Record<string, Usage> };
}
