// All rows of the swarm in maps, with the indexes that the screens need. No I/O and no drawing: see connect.ts and draw.ts.
import { now, synchronize } from "./clock.ts";
import type { Change, Managers, Rows, Snapshot, Swarm, Table, Task, Usage } from "./rows.ts";
import { TABLES } from "./rows.ts";
import { summarize, type Summary } from "./summary.ts";

/** Parts of the store whose changes can be observed separately. */
export type Part = Table | "Load" | "Managers" | "Connection";

/** State of the connection to the change stream. `retry` is the time of the next attempt. */
export type Connection = { state: "loading" | "live" } | { state: "lost"; retry: number; error: string };

/** Load samples per service, one every 10 s: three minutes for the small charts in lists. */
const SAMPLES = 18;

export class Store {
  readonly Services = new Map<string, Rows["Services"]>();
  readonly Tasks = new Map<string, Rows["Tasks"]>();
  readonly Nodes = new Map<string, Rows["Nodes"]>();
  readonly Networks = new Map<string, Rows["Networks"]>();
  readonly Secrets = new Map<string, Rows["Secrets"]>();
  readonly Configs = new Map<string, Rows["Configs"]>();

  swarm: Swarm | undefined;
  managers: Managers | undefined;
  connection: Connection = { state: "loading" };
  index = 0;

  readonly taskLoad = new Map<string, Usage>();
  readonly nodeLoad = new Map<string, Usage>();
  /** Latest samples of the CPU usage of each service, oldest first. */
  readonly history = new Map<string, number[]>();

  readonly #byService = new Map<string, Map<string, Task>>();
  readonly #byNode = new Map<string, Map<string, Task>>();
  readonly #summaries = new Map<string, Summary>();
  readonly #versions = new Map<Part, number>();
  readonly #observers = new Set<() => void>();

  /** Calls `observer` after each change. Returns a function that ends this. */
  observe(observer: () => void): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  /** A number that grows with each change of these parts. */
  version(parts: readonly Part[]): number {
    return parts.reduce((sum, part) => sum + (this.#versions.get(part) ?? 0), 0);
  }

  /** True if this daemon manages a swarm, so that there are tables to show. */
  get manages(): boolean {
    return this.swarm?.State === "active" && this.swarm.Role !== "worker";
  }

  /** Replaces all rows. */
  load(all: Snapshot): void {
    for (const table of TABLES) {
      const rows = all[table] ?? [];
      const kept = new Set(rows.map((row) => row.ID));
      for (const id of [...this[table].keys()]) if (!kept.has(id)) this.#remove(table, id);
      for (const row of rows) this.#put(table, row);
      this.#touch(table);
    }
    synchronize(all.Time);
    this.swarm = all.Swarm;
    this.index = all.Index;
    if (!this.manages) this.managers = undefined;
    this.#touch("Connection");
    this.#notify();
  }

  /** Applies a line of the stream. */
  apply(change: Change): void {
    for (const table of TABLES) {
      const set = change.Set?.[table];
      const gone = change.Gone?.[table];
      for (const row of set ?? []) this.#put(table, row);
      for (const id of gone ?? []) this.#remove(table, id);
      if (set?.length || gone?.length) this.#touch(table);
    }
    synchronize(change.Time);
    if (change.Index !== undefined) this.index = change.Index;
    if (change.Managers) {
      this.managers = change.Managers;
      this.#touch("Managers");
    }
    if (change.Load) this.#setLoad(change.Load);
    this.#notify();
  }

  connect(connection: Connection): void {
    this.connection = connection;
    this.#touch("Connection");
    this.#notify();
  }

  tasksOf(service: string): ReadonlyMap<string, Task> {
    return this.#byService.get(service) ?? NO_TASKS;
  }

  tasksOn(node: string): ReadonlyMap<string, Task> {
    return this.#byNode.get(node) ?? NO_TASKS;
  }

  /** Counts and condition of a service, computed again only after a change of the service or its tasks. */
  summary(id: string): Summary {
    let found = this.#summaries.get(id);
    if (!found || found.until < now()) {
      found = summarize(this.Services.get(id), this.tasksOf(id).values(), now());
      this.#summaries.set(id, found);
    }
    return found;
  }

  /** Used cores and bytes of all tasks of a service, if known. */
  usage(service: string): Usage | undefined {
    let sum: Usage | undefined;
    for (const id of this.tasksOf(service).keys()) {
      const load = this.taskLoad.get(id);
      if (load) sum = [(sum?.[0] ?? 0) + load[0], (sum?.[1] ?? 0) + load[1]];
    }
    return sum;
  }

  #put<T extends Table>(table: T, row: Rows[T]): void {
    if (table === "Tasks") {
      const task = row as Task;
      const old = this.Tasks.get(task.ID);
      if (old) this.#unlink(old);
      link(this.#byService, task.Service, task);
      link(this.#byNode, task.Node, task);
      this.#summaries.delete(task.Service ?? "");
    }
    if (table === "Services") this.#summaries.delete(row.ID);
    (this[table] as unknown as Map<string, Rows[T]>).set(row.ID, row);
  }

  #remove(table: Table, id: string): void {
    if (table === "Tasks") {
      const old = this.Tasks.get(id);
      if (old) this.#unlink(old);
      this.taskLoad.delete(id);
    }
    if (table === "Services") {
      this.#summaries.delete(id);
      this.history.delete(id);
    }
    if (table === "Nodes") this.nodeLoad.delete(id);
    this[table].delete(id);
  }

  #unlink(task: Task): void {
    unlink(this.#byService, task.Service, task.ID);
    unlink(this.#byNode, task.Node, task.ID);
    this.#summaries.delete(task.Service ?? "");
  }

  #setLoad(load: NonNullable<Change["Load"]>): void {
    replace(this.taskLoad, load.Tasks);
    replace(this.nodeLoad, load.Nodes);
    for (const id of this.Services.keys()) {
      const usage = this.usage(id);
      if (!usage) continue;
      const samples = this.history.get(id) ?? [];
      samples.push(usage[0]);
      if (samples.length > SAMPLES) samples.shift();
      this.history.set(id, samples);
    }
    this.#touch("Load");
  }

  #touch(part: Part): void {
    this.#versions.set(part, (this.#versions.get(part) ?? 0) + 1);
  }

  #notify(): void {
    for (const observer of this.#observers) observer();
  }
}

const NO_TASKS: ReadonlyMap<string, Task> = new Map();

function link(index: Map<string, Map<string, Task>>, key: string | undefined, task: Task): void {
  if (!key) return;
  const tasks = index.get(key);
  if (tasks) tasks.set(task.ID, task);
  else index.set(key, new Map([[task.ID, task]]));
}

function unlink(index: Map<string, Map<string, Task>>, key: string | undefined, id: string): void {
  const tasks = key ? index.get(key) : undefined;
  tasks?.delete(id);
  if (key && tasks?.size === 0) index.delete(key);
}

function replace<V>(map: Map<string, V>, values: Record<string, V> | undefined): void {
  if (!values) return;
  map.clear();
  for (const [key, value] of Object.entries(values)) map.set(key, value);
}

/** The store of this page. */
export const store = new Store();
