// Lists of any length: columns, sorting, filter, keyboard and screen reader support. Filter and sort order are part of the URL.
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useThrottled } from "../core/draw.ts";
import { compare, matches, parseFilter, type Fields } from "../core/filter.ts";
import { count as counted } from "../core/format.ts";
import { useKeys } from "../core/keys.ts";
import { go, param, setParams } from "../core/url.ts";
import { fitting, isFlexible, type Column } from "./columns.ts";
import { useNarrow, useWindow } from "./virtual.tsx";

export type { Column };

/** An action on the selected row, started with a key. */
export interface RowAction<T> {
  key: string;
  label: string;
  run: (row: T) => void;
  when?: (row: T) => boolean;
}

export interface ListProps<T> {
  /** Plural noun for the rows, for example `services`. */
  name: string;
  /** The same object as long as the version is the same: another one is sorted at once. */
  rows: ReadonlyMap<string, T>;
  /** Changes whenever a row has changed, see `useStore`. */
  version: number;
  columns: readonly Column<T>[];
  /** Texts that the filter searches. */
  fields: (row: T) => Fields;
  /** Initial sort order. */
  sort: string;
  /** True for rows that need attention. They come first until the user chooses an order. */
  urgent?: (row: T) => boolean;
  /** Screen that a row opens. */
  href?: (row: T) => string;
  /** Names the link to that screen. */
  label?: (row: T) => string;
  actions?: readonly RowAction<T>[];
  /** Both lines of a row on a phone. */
  small: (row: T) => ComponentChildren;
  /** Shown if there are no rows at all. */
  empty: ComponentChildren;
  /** Shown next to the filter. */
  tools?: ComponentChildren;
  /** Example for the filter field. */
  hint?: string;
}

/** Row heights in pixels; the same as `--row` and `--row-small` in app.css. */
const ROW = 32;
const ROW_SMALL = 72;

export function List<T>(props: ListProps<T>) {
  const { name, rows, columns, fields, actions = [] } = props;
  const query = param("q");
  const narrow = useNarrow();
  const order = param("sort") || props.sort;
  const urgent = param("sort") ? undefined : props.urgent;
  const { ids, characters } = useThrottled(() => sorted(props, query, order, urgent), props.version, [query, order, urgent === undefined, rows, rows.size]);
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box);
  const height = narrow ? ROW_SMALL : ROW;
  const [from, to] = useWindow(box, ids.length, height, narrow ? 0 : ROW);
  const shown = fitting(columns, width, characters);
  const active = useSelection(props, ids, box, height);

  useLayoutEffect(() => {
    box.current?.style.setProperty("--columns", shown.map((c) => c.width).join(" "));
  });
  if (rows.size === 0) return <div class="empty">{props.empty}</div>;
  return (
    <section class="list" aria-label={name}>
      <Toolbar name={name} shown={ids.length} all={rows.size} query={query} hint={props.hint}>{props.tools}</Toolbar>
      <div class="scroll" ref={box} role="table" aria-label={name} aria-rowcount={ids.length + 1} tabIndex={-1}>
        {!narrow && <Head columns={shown} order={order} />}
        {ids.length === 0 && <p class="nothing">No {name} match. Press <kbd>Esc</kbd> to clear the filter.</p>}
        <div class="rows" role="rowgroup" style={{ height: `${ids.length * height}px` }}>
          <div style={{ transform: `translateY(${from * height}px)` }}>
            {ids.slice(from, to).map((id, i) => {
              const row = rows.get(id);
              const next = rows.get(ids[from + i + 1] ?? "");
              const last = urgent && row && next && urgent(row) && !urgent(next);
              return (
                // Texts with a hint cover the row's link: a click on them opens the row, too.
                <div onClick={(e) => row && click(e, id, row)} tabIndex={props.href ? undefined : -1} key={id} role="row" aria-rowindex={from + i + 2} class={`row${id === active.id ? " active" : ""}${last ? " last" : ""}`} data-id={id}>
                  {row && (narrow
                    ? <div role="cell" class="small">{link(id, row)}{props.small(row)}</div>
                    : shown.map((c, n) => <div role="cell" key={c.id} class={c.right ? "right" : isFlexible(c) ? "wraps" : undefined}>{n === 0 && link(id, row)}{c.cell(row)}</div>))}
                </div>
              );
            })}
          </div>
        </div>
      </div>
      {(!narrow || (!props.href && rows.has(active.id) && actions.length > 0)) && <Bar open={!!props.href} actions={actions} row={rows.get(active.id)} />}
    </section>
  );

  function click(event: MouseEvent, id: string, row: T) {
    if ((event.target as Element).closest("a,button")) return;
    if (props.href) go(props.href(row));
    else active.set(id);
  }

  /** A link that covers the whole row. */
  function link(id: string, row: T) {
    return props.href && <a class="open" href={props.href(row)} aria-label={props.label?.(row)} onFocus={() => active.set(id)} />;
  }

  /** The matching rows in their order, and the length of their longest name. */
  function sorted({ rows, columns, sort }: ListProps<T>, query: string, order: string, urgent?: (row: T) => boolean) {
    const terms = parseFilter(query);
    const column = columns.find((c) => c.id === order.replace(/^-/, "")) ?? columns.find((c) => c.id === sort.replace(/^-/, ""));
    const sign = order.startsWith("-") ? -1 : 1;
    // Rows with equal values are in the order of their names, so that they do not jump.
    const name = columns.find((c) => c.id === "name");
    const found: { id: string; calm: number; value: string | number; name: string | number }[] = [];
    for (const [id, row] of rows) {
      if (matches(terms, () => fields(row))) found.push({ id, calm: urgent?.(row) ? 0 : 1, value: column?.sort?.(row) ?? 0, name: name?.sort?.(row) ?? id });
    }
    found.sort((a, b) => a.calm - b.calm || compare(a.value, b.value) * sign || compare(a.name, b.name));
    return { ids: found.map((f) => f.id), characters: found.reduce((most, f) => Math.max(most, String(f.name).length), 0) };
  }
}

function Toolbar(props: { name: string; shown: number; all: number; query: string; hint?: string | undefined; children?: ComponentChildren }) {
  const input = useRef<HTMLInputElement>(null);
  useKeys("Lists", [
    { key: "/", label: "filter", run: () => input.current?.focus() },
    { key: "Escape", label: "clear the filter", run: () => setParams({ q: "" }) },
  ]);
  const keys = (event: KeyboardEvent) => {
    if (event.key === "Escape") {
      setParams({ q: "" });
      input.current?.blur();
    } else if (event.key === "Enter" || event.key === "ArrowDown") {
      event.preventDefault();
      input.current?.closest(".list")?.querySelector<HTMLElement>(".row a.open")?.focus();
    }
  };
  return (
    <div class="toolbar">
      <label class="filter">
        <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true"><path class="line" d="M11 11l3 3M7 2.500a4.500 4.500 0 1 1 0 9a4.500 4.500 0 0 1 0-9z" /></svg>
        <input
          ref={input} type="search" value={props.query} aria-label={`Filter ${props.name}`} placeholder={props.hint ?? "Filter"}
          onInput={(e) => setParams({ q: e.currentTarget.value })} onKeyDown={keys} autocomplete="off" spellcheck={false}
        />
        <kbd aria-hidden="true">/</kbd>
      </label>
      <span class="count" role="status">
        {props.shown < props.all && `${props.shown.toLocaleString("en")} of `}{counted(props.all, props.name.replace(/s$/, ""), props.name)}
      </span>
      <span class="space" />
      {props.children}
    </div>
  );
}

function Head<T>({ columns, order }: { columns: readonly Column<T>[]; order: string }) {
  const by = order.replace(/^-/, "");
  const down = order.startsWith("-");
  const click = (c: Column<T>) => setParams({ sort: c.id === by ? (down ? c.id : `-${c.id}`) : `${c.first === -1 ? "-" : ""}${c.id}` });
  return (
    <div role="row" class="head" aria-rowindex={1}>
      {columns.map((c) => (
        <div key={c.id} role="columnheader" class={c.right ? "right" : undefined} aria-sort={c.id !== by ? undefined : down ? "descending" : "ascending"}>
          {c.sort ? (
            <button type="button" aria-label={c.title || c.id} onClick={() => click(c)}>
              {c.title}
              <span aria-hidden="true" class="arrow">{c.id === by ? (down ? "↓" : "↑") : ""}</span>
            </button>
          ) : c.title || <span class="spoken">{c.id}</span>}
        </div>
      ))}
    </div>
  );
}

/** Keys of the list. Those of actions are also buttons for the selected row. */
function Bar<T>({ open, actions, row }: { open: boolean; actions: readonly RowAction<T>[]; row: T | undefined }) {
  return (
    <div class="hints">
      <span aria-hidden="true"><kbd>↑</kbd><kbd>↓</kbd> move</span>
      {open && <span aria-hidden="true"><kbd>↵</kbd> open</span>}
      {actions.map((a) => (
        <button key={a.key} type="button" disabled={row === undefined || !(a.when?.(row) ?? true)} onClick={() => row !== undefined && a.run(row)}>
          <kbd aria-hidden="true">{a.key === "Delete" ? "Del" : a.key}</kbd> {a.label}
        </button>
      ))}
      <span aria-hidden="true"><kbd>?</kbd> all keys</span>
    </div>
  );
}

/** The selected row: moved with the keyboard, and the one that actions apply to. Its link has the focus, so screen readers announce it. */
function useSelection<T>(props: ListProps<T>, ids: readonly string[], box: { current: HTMLDivElement | null }, height: number) {
  const [id, set] = useState("");
  const focus = useRef("");
  const move = (step: number) => {
    const at = ids.indexOf(id);
    const next = ids[Math.max(0, Math.min(ids.length - 1, at < 0 ? (step > 0 ? 0 : ids.length - 1) : at + step))];
    if (next === undefined || !box.current) return;
    focus.current = next;
    reveal(box.current, ids.indexOf(next), height);
    set(next);
  };
  // Before the next key: `j` and Enter in quick succession open the second row.
  useLayoutEffect(() => {
    if (!focus.current) return;
    const row = box.current?.querySelector<HTMLElement>(`[data-id="${CSS.escape(focus.current)}"]`);
    if (!row) return;
    focus.current = "";
    (row.querySelector<HTMLElement>("a.open") ?? row).focus({ preventScroll: true });
  });
  const page = Math.max(1, Math.floor((box.current?.clientHeight ?? 0) / height) - 2);
  const selected = () => props.rows.get(id);
  useKeys("Lists", [
    { key: "j", label: "next row", run: () => move(1) },
    { key: "k", label: "previous row", run: () => move(-1) },
    { key: "ArrowDown", run: () => move(1) },
    { key: "ArrowUp", run: () => move(-1) },
    { key: "PageDown", run: () => move(page) },
    { key: "PageUp", run: () => move(-page) },
    { key: "Home", run: () => move(-Infinity) },
    { key: "End", run: () => move(Infinity) },
    { key: "Enter", label: "open", run: () => { const row = selected(); if (row && props.href) go(props.href(row)); } },
    ...(props.actions ?? []).map((a) => ({
      key: a.key,
      label: a.label,
      run: () => { const row = selected(); if (row && (a.when?.(row) ?? true)) a.run(row); },
    })),
  ]);
  return { id, set };
}

function reveal(box: HTMLElement, index: number, height: number): void {
  const head = box.querySelector<HTMLElement>(".head")?.offsetHeight ?? 0;
  const top = index * height;
  const room = box.clientHeight - head;
  if (top < box.scrollTop) box.scrollTop = top;
  else if (top + height > box.scrollTop + room) box.scrollTop = top + height - room;
}

function useWidth(element: { current: HTMLElement | null }): number {
  const [width, setWidth] = useState(innerWidth);
  useEffect(() => {
    if (!element.current) return;
    const resized = new ResizeObserver(([entry]) => setWidth(Math.round(entry?.contentRect.width ?? 0)));
    resized.observe(element.current);
    return () => resized.disconnect();
  }, [element.current]);
  return width;
}
