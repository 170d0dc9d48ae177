// The session: exchanges the key of the link for the page's own key and keeps it.
import { again } from "./request.ts";
import { store } from "./store.ts";

export interface Session {
  Key: string;
  Role: "admin" | "viewer";
  Until: string | number | null;
}

const STORED = "skep.key";

let session: Session | undefined;
const observers = new Set<() => void>();

/** Key for the header of each request. Empty without a session. */
export function pageKey(): string {
  return session?.Key ?? localStorage.getItem(STORED) ?? "";
}

export function currentSession(): Session | undefined {
  return session;
}

export function isAdmin(): boolean {
  return session?.Role === "admin";
}

/** True if the swarm accepts changes from this user. The server enforces this; the page hides what would be rejected. */
export function mayChange(): boolean {
  return isAdmin() && store.managers?.Quorum !== false;
}

/** Calls `observer` when the session begins or ends. */
export function observeSession(observer: () => void): () => void {
  observers.add(observer);
  return () => observers.delete(observer);
}

function set(next: Session | undefined): void {
  session = next;
  if (next) localStorage.setItem(STORED, next.Key);
  else localStorage.removeItem(STORED);
  for (const observer of observers) observer();
}

/** Text for a browser that has never had a session. */
export const NO_SESSION = "no session";
export const UNREACHABLE = "unreachable";

/** Takes the key of a link out of the address bar, so that it stays in no history. */
function takeKey(): string {
  const key = new URLSearchParams(location.hash.slice(1)).get("k") ?? "";
  if (key) history.replaceState(null, "", location.pathname + location.search);
  return key;
}

/** Asks the server for a session. Returns an error text, or nothing. */
async function ask(init: RequestInit): Promise<string> {
  let response: Response;
  try {
    // If the server has seen the first attempt with a link, it rejects the second one, and the page asks for a new link.
    response = await again(() => fetch("/ui/session", init));
  } catch {
    return UNREACHABLE;
  }
  const body = await response.json().catch(() => ({}));
  if (response.ok) set(body as Session);
  return response.ok ? "" : (body.message ?? `${response.status} ${response.statusText}`);
}

/** Continues the session whose key is stored. */
async function resume(): Promise<string> {
  const key = localStorage.getItem(STORED);
  if (!key) return NO_SESSION;
  const error = await ask({ headers: { "X-Skep-Key": key } });
  if (error && error !== UNREACHABLE) set(undefined);
  return error;
}

/**
 * Begins a session with the link in the address bar, or continues the stored one. Returns an error text, or nothing. After a refused link,
 * there is an error and the earlier session: somebody may have opened an old link.
 */
export async function begin(): Promise<string> {
  const key = takeKey();
  if (!key) return resume();
  const refused = await ask({ method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ Key: key }) });
  if (refused && !session) await resume();
  return refused;
}

/** Calls `opened` when the user pastes a link into this tab: browsers do not load a page again if only the part after `#` differs. */
export function observeLinks(opened: () => void): () => void {
  const changed = () => { if (new URLSearchParams(location.hash.slice(1)).has("k")) opened(); };
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

/** Ends the session on this side, after the server has rejected a request with this key. */
export function lost(key: string): void {
  // The answer may belong to a request from before the present session.
  if (session?.Key !== key) return;
  // Another tab may have opened a new link. All tabs share its cookie, and need its key.
  if (localStorage.getItem(STORED) !== session.Key) void resume();
  else set(undefined);
}

export async function end(): Promise<void> {
  await fetch("/ui/session", { method: "DELETE", headers: { "X-Skep-Key": pageKey() } });
  set(undefined);
}
