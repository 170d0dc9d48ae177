// Tabs whose selection is part of the URL.
import type { ComponentChildren } from "preact";
import { param, setParams } from "../core/url.ts";

export interface Tab {
  /** Value in the URL. The first tab needs none. */
  id: string;
  title: string;
  count?: number | undefined;
  content: () => ComponentChildren;
}

/** Shows one of several contents. `name` describes the choice for screen readers. A change of the tab clears filter and sort order. */
export function Tabs({ name, tabs, children }: { name: string; tabs: readonly Tab[]; children?: ComponentChildren }) {
  const open = tabs.find((t) => t.id === param("tab")) ?? tabs[0];
  const select = (tab: Tab | undefined) => tab && setParams({ tab: tab === tabs[0] ? "" : tab.id, q: "", sort: "" });
  const keys = (event: KeyboardEvent) => {
    const step = event.key === "ArrowRight" ? 1 : event.key === "ArrowLeft" ? -1 : 0;
    if (!step || !open) return;
    event.preventDefault();
    select(tabs[(tabs.indexOf(open) + step + tabs.length) % tabs.length]);
    const list = event.currentTarget as HTMLElement;
    requestAnimationFrame(() => list.querySelector<HTMLElement>("[aria-selected=true]")?.focus());
  };
  return (
    <>
      <div class="tabs" role="tablist" aria-label={name} onKeyDown={keys}>
        {tabs.map((t) => (
          <button
            key={t.id} type="button" role="tab" id={`tab-${t.id}`} aria-selected={t === open} aria-controls="tab-content"
            tabIndex={t === open ? 0 : -1} onClick={() => select(t)}
          >
            {t.title}
            {t.count !== undefined && <span class="number">{t.count.toLocaleString("en")}</span>}
          </button>
        ))}
        <span class="space" />
        {children}
      </div>
      <div class="panel" role="tabpanel" id="tab-content" aria-labelledby={`tab-${open?.id}`} key={open?.id}>{open?.content()}</div>
    </>
  );
}
