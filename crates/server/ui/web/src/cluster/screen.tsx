// The map of all tasks, below the present problems.
import { useRef } from "preact/hooks";
import { useStore, useThrottled } from "../core/draw.ts";
import { useKeys } from "../core/keys.ts";
import { problems } from "../core/problems.ts";
import { store } from "../core/store.ts";
import { ended, type Kind } from "../core/summary.ts";
import { param, setParams } from "../core/url.ts";
import { FirstService } from "../parts/first.tsx";
import { Problems } from "../parts/problems.tsx";
import { COLOURINGS } from "./colour.ts";
import { CELLS, CELL_WORDS, cellKind, groupings } from "./groups.ts";
import { TaskMap } from "./map.tsx";

export function Cluster() {
  useStore("Services", "Nodes");
  return (
    <>
      <Problems find={problems} />
      {store.Services.size === 0 && <section class="notice alone"><FirstService /></section>}
      <Map />
    </>
  );
}

function Map() {
  const input = useRef<HTMLInputElement>(null);
  const by = param("group");
  const colour = param("colour");
  const filter = param("q");
  useKeys("Map", [
    { key: "/", label: "highlight tasks", run: () => input.current?.focus() },
    { key: "Escape", run: () => setParams({ q: "" }) },
  ]);
  const leave = (event: KeyboardEvent) => {
    if (event.key !== "Escape") return;
    setParams({ q: "" });
    input.current?.blur();
  };
  return (
    <section class="cluster" aria-label="Tasks">
      <div class="toolbar">
        <label class="filter">
          <input
            ref={input} type="search" value={filter} placeholder="Highlight: service, node:m1, state:bad" aria-label="Highlight tasks"
            onInput={(e) => setParams({ q: e.currentTarget.value })} onKeyDown={leave} autocomplete="off" spellcheck={false}
          />
          <kbd aria-hidden="true">/</kbd>
        </label>
        <Choice label="Group by" value={by} options={groupings(store)} onChange={(group) => setParams({ group })} />
        <Choice label="Colour by" value={colour} options={COLOURINGS} onChange={(value) => setParams({ colour: value })} />
        <span class="space" />
        <Legend />
      </div>
      <TaskMap by={by} colour={colour} filter={filter} />
    </section>
  );
}

function Choice(props: { label: string; value: string; options: readonly { id: string; title: string }[]; onChange: (value: string) => void }) {
  return (
    <label class="choice">
      <span>{props.label}</span>
      <select value={props.value} onChange={(e) => props.onChange(e.currentTarget.value)}>
        {props.options.map((o) => <option key={o.id} value={o.id}>{o.title}</option>)}
      </select>
    </label>
  );
}

function Legend() {
  const version = useStore("Tasks", "Nodes", "Services");
  const counts = useThrottled(() => {
    const sum: Partial<Record<Kind, number>> = {};
    for (const task of store.Tasks.values()) {
      if (ended(task)) continue;
      const kind = cellKind(store, task);
      sum[kind] = (sum[kind] ?? 0) + 1;
    }
    return sum;
  }, version, []);
  return (
    <span class="legend">
      {CELLS.filter((k) => counts[k]).map((k) => (
        <span key={k}><i class={`cell ${k}`} aria-hidden="true" />{counts[k]?.toLocaleString("en")} {CELL_WORDS[k]}</span>
      ))}
    </span>
  );
}
