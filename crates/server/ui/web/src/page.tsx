// The page's frame: header, navigation, notices and the present screen.
import { useEffect, useState } from "preact/hooks";
import { openAccess } from "./actions/access.tsx";
import { Palette } from "./actions/palette.tsx";
import { now } from "./core/clock.ts";
import { retryNow } from "./core/connect.ts";
import { useStore, useThrottled } from "./core/draw.ts";
import { moment, seconds } from "./core/format.ts";
import { useKeys } from "./core/keys.ts";
import { problems } from "./core/problems.ts";
import { begin, currentSession, end, isAdmin, NO_SESSION, observeLinks, observeSession, UNREACHABLE } from "./core/session.ts";
import { store } from "./core/store.ts";
import { go, href, useUrl } from "./core/url.ts";
import { useNow } from "./parts/ago.tsx";
import { Copy } from "./parts/copy.tsx";
import { closeDialog, Dialogs, first as initial, openDialog } from "./parts/dialog.tsx";
import { Facts } from "./parts/title.tsx";
import { toast, Toasts } from "./parts/toast.tsx";
import { loadDetails, SCREENS, ThisHost, type Screen } from "./screens.tsx";

export function Page() {
  const [error, setError] = useState<string>();
  const [, draw] = useState(0);
  useEffect(() => {
    const open = () => void begin().then((error) => {
      setError(error);
      if (error && currentSession()) toast(`The link does not work: ${error}. You are still signed in.`, { bad: true });
    });
    const ends = [observeSession(() => draw((n) => n + 1)), observeLinks(open)];
    open();
    return () => ends.forEach((end) => end());
  }, []);
  if (currentSession()) return <Frame />;
  return error === undefined ? <main class="empty" aria-busy="true" /> : <NoSession error={error} />;
}

function NoSession({ error }: { error: string }) {
  const gone = error === UNREACHABLE;
  return (
    <main class="empty">
      <img src="/ui/icon.svg" width="40" height="40" alt="" />
      <h1>{gone ? "Skep does not answer" : "This page needs a new link"}</h1>
      <p>{gone ? "The command that served this page has ended. Start it again:" : "Each link works once, in one browser. Get a new one with:"}</p>
      <Copy text="skep ui" />
      {!gone && error && error !== NO_SESSION && <p class="faint">{error}</p>}
    </main>
  );
}

function Frame() {
  const [first = "", ...rest] = useUrl();
  useStore("Connection", "Managers");
  const loading = !store.swarm;
  useEffect(() => { if (!loading) loadDetails(); }, [loading]);
  const screens = SCREENS.filter((s) => loading || store.manages || s.alone);
  const found = SCREENS.find((s) => s.path === first);
  const screen = loading || store.manages || found?.alone ? found : SCREENS.find((s) => s.path === "this-host");
  useKeys("Everywhere", screens.filter((s) => s.key).map((s) => ({ key: `g ${s.key}`, label: s.title, run: () => go(href(s.path)) })));
  return (
    <>
      <a class="skip" href="#main">Skip to content</a>
      <header>
        <a class="brand" href={href("")}><img src="/ui/icon.svg" width="20" height="20" alt="Skep" /><b>{store.swarm?.Name || "Skep"}</b></a>
        <Navigation screens={screens} screen={screen} item={rest[0]} />
        <span class="space" />
        <Palette />
        <Status />
      </header>
      <Notices />
      <main id="main" tabIndex={-1}>{loading ? <Loading /> : <Content screen={screen} rest={rest} />}</main>
      <Dialogs />
      <Toasts />
    </>
  );
}

function Navigation({ screens, screen, item }: { screens: readonly Screen[]; screen: Screen | undefined; item: string | undefined }) {
  const version = useStore("Services", "Nodes", "Tasks");
  const troubles = useThrottled(() => problems(store, now()).length, version, [store.swarm]);
  useEffect(() => {
    // Visible in the tab, for pages that stay open.
    document.title = (troubles ? `▲${troubles} ` : "") + [item ?? screen?.title, store.swarm?.Name, "Skep"].filter(Boolean).join(" · ");
  });
  const all = screens.filter((s) => s.nav);
  const link = (s: Screen) => (
    <a key={s.path} href={href(s.path)} class={s.phone || all.length <= 3 ? undefined : "rare"} aria-current={s.path === (screen?.below ?? screen?.path) ? "page" : undefined} onClick={closeDialog}>
      {s.title}
      {s.count && <span class="number">{s.count().toLocaleString("en")}</span>}
      {s.path === "" && troubles > 0 && <span class="number failed"><span aria-hidden="true">▲</span>{troubles}<span class="spoken"> problems</span></span>}
    </a>
  );
  const menu = () => openDialog("Screens", () => <nav class="menu" aria-label="All screens">{all.map(link)}</nav>);
  return (
    <nav class="main-nav" aria-label="Screens">
      {all.map(link)}
      {all.length > 3 && <button type="button" class="more" onClick={menu}>More</button>}
    </nav>
  );
}

function Loading() {
  const c = store.connection;
  if (c.state !== "lost") return <div class="empty" aria-busy="true"><p class="faint late">Loading…</p></div>;
  return <div class="empty"><h1>Skep does not answer</h1><p>{c.error}</p><button type="button" class="main" onClick={retryNow}>Try again</button></div>;
}

function Content({ screen, rest }: { screen: Screen | undefined; rest: string[] }) {
  if (!store.manages && screen?.path !== "events") return <Alone />;
  if (!screen) return <div class="empty"><h1>There is no such page</h1><p><a href={href("")}>Back to the applications</a></p></div>;
  const { list: All, item: One } = screen;
  return rest.length > 0 && One ? <One path={rest} /> : <><h1 class="spoken">{screen.title}</h1><All /></>;
}

/** Without a swarm, on a worker, or with a locked swarm: why there is no more, and this host. */
function Alone() {
  const swarm = store.swarm;
  const worker = swarm?.State === "active";
  return (
    <>
      <section class="notice alone">
        {worker ? (
          <p><b>This host is a worker.</b> Managers know the whole swarm. Open the page on one of them: {(swarm.Managers ?? []).join(", ") || "see skep node ls"}</p>
        ) : swarm?.State === "locked" ? (
          <><p><b>The swarm on this host is locked.</b> Unlock it with its key:</p><Copy text="skep swarm unlock" /></>
        ) : swarm?.State === "pending" ? (
          <p><b>This host is joining a swarm.</b> {swarm.Error}</p>
        ) : swarm?.State === "error" ? (
          <p><b>The swarm on this host does not work.</b> {swarm.Error}</p>
        ) : (
          <><p><b>This host is not part of a swarm.</b> Start one to run services on several hosts:</p><Copy text="skep swarm init" /></>
        )}
      </section>
      <ThisHost />
    </>
  );
}

const clock = (ms: number) => new Date(ms).toLocaleTimeString();

function Notices() {
  useStore("Managers", "Connection");
  const [lost, setLost] = useState(0);
  const m = store.managers;
  const quorum = m?.Quorum !== false;
  useEffect(() => setLost(quorum ? 0 : Date.now()), [quorum]);
  if (quorum || !m) return null;
  return (
    <p class="notice bad" role="alert">
      <b>{m.Total - m.Reachable} of {m.Total} managers cannot be reached from {store.Nodes.get(store.swarm?.NodeID ?? "")?.Name ?? "this host"}.</b> Nothing can be changed
      here until a majority answers. If only this host is cut off, open the page on another manager. <code>skep swarm status</code> has the details.
      {lost > 0 && ` Data as of ${clock(lost)}.`}
    </p>
  );
}

function Status() {
  useStore("Connection", "Managers", "Nodes");
  const c = store.connection;
  const m = store.managers;
  const leader = store.Nodes.get(m?.Leader ?? "")?.Name;
  if (c.state === "lost") return <Lost retry={c.retry} error={c.error} />;
  return (
    <button type="button" class="status" onClick={showSession}>
      {currentSession()?.Role === "viewer" && <span class="badge">read only</span>}
      {m && store.manages && <span class="managers">{leader && <span class="leader">leader {leader} · </span>}<span class={m.Reachable < m.Total ? "failed" : undefined}>{m.Reachable}/{m.Total} managers</span></span>}
      <span class="dot" data-state={c.state} />
      <span>{c.state}</span>
    </button>
  );
}

function showSession(): void {
  openDialog("Connection", (close) => {
    const session = currentSession();
    const m = store.managers;
    const swarm = store.manages;
    return (
      <>
        <h2>Connection</h2>
        <Facts
          facts={[
            ["Swarm", swarm && store.swarm?.Name],
            ["Managers", swarm && m && `${m.Reachable} of ${m.Total} reachable`],
            ["Leader", swarm && store.Nodes.get(m?.Leader ?? "")?.Name],
            ["Access", session?.Role === "viewer" ? "read only" : "everything"],
            ["Ends", session?.Until ? moment(seconds(session.Until)) : "with the command that serves this page"],
          ]}
        />
        <div class="buttons">
          {swarm && isAdmin() && <button type="button" onClick={openAccess}>Access for a team…</button>}
          <span class="space" />
          <button type="button" onClick={() => { close(); void end(); }}>End this session</button>
          <button type="button" ref={initial} onClick={close}>Close</button>
        </div>
      </>
    );
  });
}

function Lost({ retry, error }: { retry: number; error: string }) {
  const wait = Math.max(0, Math.ceil(retry - useNow()));
  return (
    <button type="button" class="status" title={error} onClick={retryNow}>
      <span class="dot" data-state="lost" /> {wait > 0 ? `not connected, next attempt in ${wait} s` : "connecting"}
    </button>
  );
}
