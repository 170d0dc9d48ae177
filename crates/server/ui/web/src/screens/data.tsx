// Secrets and configs: names, age and the services that use them. Never the contents: the managers do not send them to this page.
import { useMemo } from "preact/hooks";
import { useStore } from "../core/draw.ts";
import { usePolled } from "../core/polled.ts";
import type { Data, Service } from "../core/rows.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { removeObject } from "../actions/remove.tsx";
import { Ago } from "../parts/ago.tsx";
import { Copy } from "../parts/copy.tsx";
import { List, type Column, type RowAction } from "../parts/list.tsx";
import { ServiceLinks } from "../parts/links.tsx";
import { Pending } from "../parts/pending.tsx";
import { labelUsers } from "../service/full.ts";
import { useServices } from "../service/traits.tsx";
import { PREFIX } from "../volumes/protect.tsx";

type Table = "Secrets" | "Configs";
type Named = ReturnType<typeof labelUsers>;

/** The services that mount a secret or config, or name it in a label. */
function users(table: Table, named: Named, row: Data): Service[] {
  const labels = named.get(row.Name) ?? [];
  return [...store.Services.values()].filter((s) => s[table]?.includes(row.ID) || labels.some((user) => user.id === s.ID));
}

function Labels({ of }: { of: readonly { label: string }[] | undefined }) {
  return of ? <span class="soft"> ({[...new Set(of.map((user) => user.label))].join(", ")})</span> : null;
}

/** The names of the secrets with which the managers make the backups of the swarm. They refuse to remove these. */
function useBackupKeys(table: Table): readonly string[] {
  const swarm = usePolled<{ Spec: { Labels?: Record<string, string> } }>(table === "Secrets" && isAdmin() ? "/swarm" : undefined);
  const secret = swarm.value?.Spec.Labels?.[`${PREFIX}secret`];
  return useMemo(() => (secret ? [secret, `${secret}-stacks`] : []), [secret]);
}

function columns(table: Table, named: Named, none: (row: Data) => string): Column<Data>[] {
  return [
    { id: "name", title: "Name", width: "minmax(10rem, 2fr)", cell: (d) => <b>{d.Name}</b>, sort: (d) => d.Name },
    { id: "stack", title: "Stack", width: "minmax(6rem, 1fr)", drop: 2, cell: (d) => <span class="soft">{d.Stack}</span>, sort: (d) => d.Stack ?? "" },
    { id: "services", title: "Used by", width: "minmax(10rem, 3fr)", cell: (d) => <><ServiceLinks services={users(table, named, d)} none={none(d)} /><Labels of={named.get(d.Name)} /></>, sort: (d) => users(table, named, d).length, first: -1 },
    { id: "created", title: "Created", width: "8rem", first: -1, cell: (d) => <Ago time={d.Created} />, sort: (d) => d.Created ?? 0 },
    { id: "updated", title: "Labels changed", width: "8rem", first: -1, drop: 3, cell: (d) => (d.Updated === d.Created ? <span class="faint">–</span> : <Ago time={d.Updated} />), sort: (d) => d.Updated ?? 0 },
  ];
}

function All({ table }: { table: Table }) {
  const version = useStore(table, "Services");
  const { value: services, error } = useServices();
  const named = useMemo(() => labelUsers(services ?? [], table), [services, table]);
  const keys = useBackupKeys(table);
  const none = (row: Data) => (keys.includes(row.Name) ? "backups of the swarm" : "no service");
  const list = useMemo(() => columns(table, named, none), [named, table, keys]);
  // Without the labels, the key of backups would look unused.
  if (!services && !error && store[table].size > 0) return <Pending error={undefined} />;
  const noun = table === "Secrets" ? "secret" : "config";
  const remove: RowAction<Data>[] = [{ key: "Delete", label: "remove", run: (d) => removeObject(noun, d, named.get(d.Name)?.map((user) => user.id)), when: (d) => !keys.includes(d.Name) }];
  return (
    <List
      name={`${noun}s`} rows={store[table]} version={version} columns={list} sort="name" actions={mayChange() ? remove : []}
      fields={(d) => ({ name: d.Name, stack: d.Stack ?? "", service: users(table, named, d).map((s) => s.Name) })} hint="Filter: name, service:web"
      small={(d) => <><span class="line1"><b>{d.Name}</b></span><span class="line2">{users(table, named, d).map((s) => s.Name).join(", ") || none(d)} · <Ago time={d.Created} /></span></>}
      empty={
        table === "Secrets"
          ? <><h1>No secrets yet</h1><p>Passwords and keys, which only the services that use them can read. Create one with:</p><Copy text="skep secret create db_password ./password.txt" /></>
          : <><h1>No configs yet</h1><p>Files for services, the same on every node. Create one with:</p><Copy text="skep config create nginx.conf ./nginx.conf" /></>
      }
    />
  );
}

export const Secrets = () => <All table="Secrets" />;
export const Configs = () => <All table="Configs" />;
