// The address bar as state: path, filter, sort order and tab, so that a link shows a colleague the same view.
import { useEffect, useState } from "preact/hooks";

const BASE = "/ui";
const observers = new Set<() => void>();

/** Path below `/ui`, for example `/services/web`. */
export function path(): string {
  return location.pathname.slice(BASE.length) || "/";
}

/** Value of a query parameter, or an empty string. */
export function param(name: string): string {
  return new URLSearchParams(location.search).get(name) ?? "";
}

/** Link to a screen, for `href`. Each segment is encoded. */
export function href(...segments: string[]): string {
  return `${BASE}/${segments.map(encodeURIComponent).join("/")}`;
}

function changed(): void {
  for (const observer of observers) observer();
}

/** Opens a screen, given as the result of `href`. */
export function go(target: string): void {
  const before = location.pathname;
  history.pushState(null, "", target);
  changed();
  // The link that was followed may be gone. Keyboard and screen reader continue at the new content.
  if (location.pathname !== before) document.getElementById("main")?.focus({ preventScroll: true });
}

/** Sets query parameters without a new entry in the browser's history. Empty values are removed. */
export function setParams(values: Record<string, string>): void {
  const params = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(values)) {
    if (value) params.set(name, value);
    else params.delete(name);
  }
  const query = params.toString();
  history.replaceState(null, "", location.pathname + (query ? `?${query}` : ""));
  changed();
}

/** Draws the component again when the address changes. Returns the decoded segments of the path. */
export function useUrl(): string[] {
  const [, setUrl] = useState("");
  useEffect(() => {
    const draw = () => setUrl(location.href);
    draw();
    observers.add(draw);
    return () => void observers.delete(draw);
  }, []);
  return path().split("/").filter(Boolean).map(decode);
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/** Lets normal links open screens without loading the page again. */
export function followLinks(): void {
  addEventListener("popstate", changed);
  document.addEventListener("click", (event) => {
    const link = (event.target as Element).closest?.("a");
    const plain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
    if (!link || !plain || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
    if (link.origin !== location.origin || !link.pathname.startsWith(`${BASE}/`) || link.pathname.startsWith(`${BASE}/terminal/`)) return;
    event.preventDefault();
    go(link.pathname + link.search);
  });
}
