// The palette: finds objects and starts actions, from every screen. Also lists all keys.
import { useMemo, useRef, useState } from "preact/hooks";
import { useStore } from "../core/draw.ts";
import { activeKeys, useKeys } from "../core/keys.ts";
import { isAdmin, mayChange } from "../core/session.ts";
import { store } from "../core/store.ts";
import { go, href } from "../core/url.ts";
import { first, openDialog } from "../parts/dialog.tsx";
import { toast } from "../parts/toast.tsx";
import { SCREENS } from "../screens.tsx";
import { shell } from "../terminal/open.ts";
import { openAccess } from "./access.tsx";
import { setAvailability } from "./node.tsx";
import { canScale, removeService, restartService, rollBack, scaleService, updateImage } from "./service.tsx";
import { find, type Offer, type Target } from "./words.ts";

const MAC = /Mac|iPhone|iPad/.test(navigator.platform);

/** The button in the header, which also registers the keys. */
export function Palette() {
  useKeys("Everywhere", [
    { key: "mod+k", label: "find or do anything", run: openPalette },
    { key: "?", label: "show all keys", run: showKeys },
  ]);
  return (
    <button type="button" class="d-find" aria-label="Find or do anything" onClick={openPalette}>
      <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true"><path class="line" d="M11 11l3 3M7 2.5a4.5 4.5 0 1 1 0 9a4.5 4.5 0 0 1 0-9z" /></svg>
      <span>Find or do anything</span>
      <kbd>{MAC ? "⌘" : "Ctrl"} K</kbd>
    </button>
  );
}

export function openPalette(): void {
  openDialog("Find or do anything", (close) => <Search close={close} />);
}

/** A dialog that is found like a screen. */
const ACCESS = "access";

function targets(): Target[] {
  const services = [...store.Services.values()];
  const stacks = [...new Set(services.map((s) => s.Stack).filter((s): s is string => !!s))];
  return [
    ...services.map((s): Target => {
      const { running, target } = store.summary(s.ID);
      return { kind: "service", id: s.ID, name: s.Name, note: `${running}/${target}`, replicas: canScale(s) ? (s.Replicas ?? 0) : undefined };
    }),
    ...[...store.Nodes.values()].map((n): Target => ({ kind: "node", id: n.ID, name: n.Name, note: n.State ?? "" })),
    ...stacks.map((name): Target => ({ kind: "stack", id: name, name })),
    ...[...store.Networks.values()].map((n): Target => ({ kind: "network", id: n.ID, name: n.Name })),
    ...SCREENS.map((s): Target => ({ kind: "screen", id: s.path, name: s.title })),
    ...(isAdmin() ? [{ kind: "screen", id: ACCESS, name: "Access for a team" } as const] : []),
  ];
}

function Search({ close }: { close: () => void }) {
  const version = useStore("Services", "Nodes", "Networks");
  const [text, setText] = useState("");
  const [at, setAt] = useState(0);
  const list = useRef<HTMLUListElement>(null);
  const all = useMemo(targets, [version]);
  const found = useMemo(() => find(text, all, mayChange()), [text, all]);
  const choose = (offer: Offer | undefined) => {
    if (!offer) return;
    close();
    run(offer);
  };
  const move = (step: number) => {
    const next = (at + step + found.length) % (found.length || 1);
    setAt(next);
    list.current?.children[next]?.scrollIntoView({ block: "nearest" });
  };
  const keys = (event: KeyboardEvent) => {
    if (event.key === "ArrowDown") move(1);
    else if (event.key === "ArrowUp") move(-1);
    else if (event.key === "Enter") choose(found[at]);
    else return;
    event.preventDefault();
  };
  return (
    <div class="d-palette">
      <input
        ref={first} role="combobox" aria-expanded="true" aria-controls="d-offers" aria-activedescendant={found.length > 0 ? `d-offer-${at}` : undefined}
        aria-label="Name or command" placeholder="A name, or a command such as “scale web 9”" value={text} autocomplete="off" spellcheck={false}
        onInput={(e) => { setText(e.currentTarget.value); setAt(0); }} onKeyDown={keys}
      />
      <ul id="d-offers" role="listbox" aria-label="Results" ref={list}>
        {found.map((o, i) => (
          <li key={`${o.verb} ${o.target.kind} ${o.target.id}`} id={`d-offer-${i}`} role="option" aria-selected={i === at} onMouseMove={() => i !== at && setAt(i)} onClick={() => choose(o)}>
            <span>{o.label}</span>
            <span class="faint">{o.verb === "open" ? `${o.target.kind} ${o.target.note ?? ""}` : ""}</span>
          </li>
        ))}
      </ul>
      {found.length === 0 && <p class="soft">Nothing has this name.</p>}
    </div>
  );
}

const SCREEN_OF = { service: "services", node: "nodes", stack: "stacks" } as const;

/** Carries out an offer. Actions open their confirmation. */
function run({ verb, target, value }: Offer): void {
  if (verb === "open") {
    if (target.id === ACCESS) openAccess();
    else if (target.kind === "screen") go(href(target.id));
    else if (target.kind === "network") go(`${href("networks")}?q=${encodeURIComponent(target.name)}`);
    else go(href(SCREEN_OF[target.kind], target.name));
    return;
  }
  const node = store.Nodes.get(target.id);
  if (node) return setAvailability(node, verb === "drain" ? "drain" : verb === "pause" ? "pause" : "active");
  const service = store.Services.get(target.id);
  if (!service) return toast(`${target.name} has been removed.`, { bad: true });
  if (verb === "logs" || verb === "why") go(`${href("services", service.Name)}?tab=${verb}`);
  else if (verb === "scale") scaleService(service, value ? Number(value) : undefined);
  else if (verb === "update") updateImage(service, value);
  else if (verb === "restart") restartService(service);
  else if (verb === "rollback") rollBack(service);
  else if (verb === "remove") removeService(service);
  else if (verb === "shell") shell(service);
}

const NAMES: Record<string, string> = { "mod+k": MAC ? "⌘ K" : "Ctrl K", ArrowDown: "↓", ArrowUp: "↑", Enter: "↵", Escape: "Esc", " ": "Space", Delete: "Del" };

export function showKeys(): void {
  const groups = new Map<string, Map<string, string>>();
  for (const group of activeKeys()) {
    const keys = groups.get(group.title) ?? new Map<string, string>();
    for (const key of group.keys()) if (key.label) keys.set(key.key, key.label);
    groups.set(group.title, keys);
  }
  openDialog("Keys", () => (
    <>
      <h2>Keys</h2>
      <div class="d-keys">
        {[...groups].reverse().map(([title, keys]) => (
          <section key={title}>
            <h3>{title}</h3>
            <dl>{[...keys].map(([key, label]) => <div key={key}><dt><kbd>{NAMES[key] ?? key}</kbd></dt><dd>{label}</dd></div>)}</dl>
          </section>
        ))}
      </div>
    </>
  ));
}
