// Requests to the Engine API and to Skep's own routes, both on the page's origin.
import { plainError, withNames } from "./errors.ts";
import { request } from "./request.ts";
import { lost, pageKey } from "./session.ts";
import { store } from "./store.ts";

/** A failed request. The message is the daemon's text, without the prefix that only Docker's clients need. */
export class ApiError extends Error {
  readonly status: number;
  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

async function send(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<Response> {
  const key = pageKey();
  const headers: Record<string, string> = { "X-Skep-Key": key };
  if (body !== undefined) headers["Content-Type"] = "application/json";
  let response: Response;
  try {
    const init: RequestInit = { method, headers };
    if (body !== undefined) init.body = JSON.stringify(body);
    if (signal) init.signal = signal;
    response = await request(path, init);
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError(0, "The connection to Skep failed. If you opened this page with “skep ui”, check that the command still runs.");
  }
  if (response.ok) return response;
  const text = await response.text();
  if (response.status === 401) lost(key);
  let message = text.trim();
  try {
    message = JSON.parse(text).message ?? message;
  } catch {
    // Not JSON: a proxy answered. Its text is the best explanation.
  }
  throw new ApiError(response.status, withNames(plainError(message), store.Nodes, store.Services, store.Networks) || `${response.status} ${response.statusText}`);
}

/** Sends a request and returns the JSON of the response, or `undefined` if it has no body. */
export async function call<T>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const text = await (await send(method, path, body, signal)).text();
  return (text ? JSON.parse(text) : undefined) as T;
}

export function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return call<T>("GET", path, undefined, signal);
}

/** Reads a response of JSON lines, such as `/events`, until it ends or `signal` aborts it. */
export async function stream(path: string, onLine: (value: unknown) => void, signal: AbortSignal): Promise<void> {
  const response = await send("GET", path, undefined, signal);
  const reader = response.body?.getReader();
  const split = lines(onLine);
  for (;;) {
    const part = await reader?.read();
    if (!part || part.done) return;
    split(part.value);
  }
}

/** Returns a function that takes bytes and passes on each complete line of JSON. */
export function lines(onLine: (value: unknown) => void): (bytes: AllowSharedBufferSource) => void {
  const decoder = new TextDecoder();
  let rest = "";
  return (bytes) => {
    const parts = (rest + decoder.decode(bytes, { stream: true })).split("\n");
    rest = parts.pop() ?? "";
    for (const part of parts) if (part.trim()) onLine(JSON.parse(part));
  };
}

/** Opens a WebSocket with the key of the session. */
export function socket(path: string): WebSocket {
  const url = new URL(path, location.href);
  url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
  const ws = new WebSocket(url, ["skep", `skep.key.${pageKey()}`]);
  ws.binaryType = "arraybuffer";
  return ws;
}

/** Opens a WebSocket that sends JSON lines. */
export function lineSocket(path: string, onLine: (value: unknown) => void): WebSocket {
  const ws = socket(path);
  const split = lines(onLine);
  const encoder = new TextEncoder();
  ws.addEventListener("message", (event) => split(typeof event.data === "string" ? encoder.encode(event.data) : event.data));
  return ws;
}
