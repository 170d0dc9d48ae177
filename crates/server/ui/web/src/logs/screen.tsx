// Logs of several services, merged by time or side by side. The selection is part of the URL: `/ui/logs?of=web,api`.
import { useStore } from "../core/draw.ts";
import { compare } from "../core/filter.ts";
import type { Service } from "../core/rows.ts";
import { store } from "../core/store.ts";
import { param, setParams } from "../core/url.ts";
import { findService } from "../service/screen.tsx";
import { LogView } from "./view.tsx";

/** More columns would be too narrow to read. */
const MAX_COLUMNS = 4;
/** Services that are offered before anything is selected. */
const SUGGESTIONS = 12;

export function LogsScreen() {
  useStore("Services");
  const names = param("of").split(",").filter(Boolean);
  const chosen = names.map(findService).filter((s): s is Service => s !== undefined);
  const split = param("split") === "1" && chosen.length > 1 && chosen.length <= MAX_COLUMNS;
  const set = (next: readonly string[]) => setParams({ of: [...new Set(next)].join(",") });
  const rest = [...store.Services.values()].filter((s) => !chosen.includes(s));
  const add = (input: HTMLInputElement) => {
    const found = findService(input.value.trim());
    if (!found) return;
    set([...names, found.Name]);
    input.value = "";
  };
  return (
    <div class="d-screen">
      <div class="d-head">
        <h1>Logs</h1>
        {names.map((name) => (
          <button key={name} type="button" class="d-chip" aria-label={`Remove ${name}`} onClick={() => set(names.filter((n) => n !== name))}>
            {name}{findService(name) ? "" : " (removed)"} <span aria-hidden="true">×</span>
          </button>
        ))}
        <input
          list="d-services" placeholder="Add a service" aria-label="Add a service" autocomplete="off" spellcheck={false}
          onInput={(e) => { if (!(e as InputEvent).inputType) add(e.currentTarget); }} onKeyDown={(e) => { if (e.key === "Enter") add(e.currentTarget); }}
        />
        <datalist id="d-services">{rest.slice(0, 1000).map((s) => <option key={s.ID} value={s.Name} />)}</datalist>
        <span class="space" />
        {chosen.length > 1 && chosen.length <= MAX_COLUMNS && (
          <button type="button" aria-pressed={split} onClick={() => setParams({ split: split ? "" : "1" })}>{split ? "Merge by time" : "Side by side"}</button>
        )}
      </div>
      {chosen.length > 0 ? <LogView of={chosen.map((s) => s.ID)} split={split} /> : <Suggestions services={rest} set={set} />}
    </div>
  );
}

function Suggestions({ services, set }: { services: Service[]; set: (names: readonly string[]) => void }) {
  const latest = services.sort((a, b) => (b.Updated ?? 0) - (a.Updated ?? 0) || compare(a.Name, b.Name)).slice(0, SUGGESTIONS);
  return (
    <div class="empty">
      <h2>{latest.length > 0 ? "Choose a service" : "There are no services yet"}</h2>
      <div class="d-suggestions">{latest.map((s) => <button key={s.ID} type="button" onClick={() => set([s.Name])}>{s.Name}</button>)}</div>
    </div>
  );
}
