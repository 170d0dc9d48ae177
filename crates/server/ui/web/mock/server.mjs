// A server that speaks the page's whole contract with synthetic tables, for development and tests. Plain Node, no packages.
//
//   npm run mock -- --scene shop|calm|large|wide|empty --state STATE --rate CHANGES_PER_SECOND --port PORT
//
// States: no-swarm, worker, locked, no-quorum, lost (the stream cannot be opened), viewer, rejected (changes fail), no-session, loading (never
// answers). Open the printed link. `GET /mock/STATE` changes the state of a running mock; `GET /mock/ok` returns to normal.
import { createReadStream, existsSync } from "node:fs";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import * as changes from "./changes.mjs";
import * as deploys from "./deploys.mjs";
import * as details from "./details.mjs";
import * as engine from "./engine.mjs";
import * as features from "./features.mjs";
import * as swarm from "./swarm.mjs";
import { SCENES } from "./tables.mjs";
import { accept } from "./websocket.mjs";

const DIST = process.env.SKEP_DIST ?? fileURLToPath(new URL("../../dist/", import.meta.url));
const TYPES = { ".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml" };
const KEY = "page-key";
const POLICY = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; frame-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
const TERMINAL_POLICY = POLICY.replace("style-src 'self'", "style-src 'self' 'unsafe-inline'").replace("frame-ancestors 'none'", "frame-ancestors 'self'");
/** States in which nobody can follow the tables. */
const STREAMLESS = /^(lost|no-session)$/;
/** States in which this host manages no swarm. Its stream says only that a page must start again. */
const OUTSIDE = /^(no-swarm|worker|locked)$/;
/** Changes that are kept for pages that connect again. */
const HISTORY = 20_000;
/** Changes are gathered for this time, as by Skep. */
const GATHER = 50;

/** Starts a mock. Options: `scene`, `state`, `rate`, `port`. Returns `{ url, world, setState, close }`. */
export async function start(options = {}) {
  const world = SCENES[options.scene ?? "shop"]();
  // Tests change these, possibly before the page has requested them.
  Object.assign(world, { events: swarm.firstEvents(world), deploys: deploys.firstDeploys(world), volumes: features.firstVolumes(world) });
  const mock = { world, key: KEY, state: options.state ?? "ok", followers: new Set(), sockets: new Set(), history: [], batch: noChanges() };
  world.onChange = (table, row, gone) => {
    const change = { index: world.index, table, row, gone };
    add(mock.batch, change);
    if (mock.history.push(change) > 2 * HISTORY) mock.history.splice(0, HISTORY);
  };
  const stops = [changes.updates(world), changes.noise(world, Number(options.rate ?? 0))];
  const gather = setInterval(() => flush(mock), GATHER);
  const loads = setInterval(() => tell(mock, { Load: changes.load(world) }), Number(options.load ?? 10_000));
  const server = createServer((request, response) => void answer(mock, request, response));
  server.on("upgrade", (request, stream) => upgrade(mock, request, stream));
  await new Promise((resolve) => server.listen(Number(options.port ?? 0), "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${server.address().port}`;
  return {
    url,
    link: `${url}/ui/#k=link`,
    world,
    setState: (state) => setState(mock, state),
    close: () => {
      for (const stop of stops) stop();
      clearInterval(gather);
      clearInterval(loads);
      for (const ws of mock.sockets) ws.cut();
      server.closeAllConnections();
      return new Promise((resolve) => server.close(resolve));
    },
  };
}

function tell(mock, line) {
  if (OUTSIDE.test(mock.state) && !line.Restart) return;
  for (const ws of mock.followers) ws.line(line);
}

function noChanges() {
  return { Set: {}, Gone: {} };
}

/** Adds a change to a batch, which contains only the last state of each object. */
function add(batch, { table, row, gone }) {
  if (row) (batch.Set[table] ??= new Map()).set(row.ID, row);
  else {
    batch.Set[table]?.delete(gone);
    (batch.Gone[table] ??= []).push(gone);
  }
}

function line(mock, { Set: set, Gone }) {
  return { Index: mock.world.index, Time: new Date().toISOString(), Set: Object.fromEntries(Object.entries(set).map(([t, rows]) => [t, [...rows.values()]])), Gone };
}

function flush(mock) {
  if (Object.keys(mock.batch.Set).length + Object.keys(mock.batch.Gone).length === 0) return;
  const batch = mock.batch;
  mock.batch = noChanges();
  tell(mock, line(mock, batch));
}

/** Sends what has changed since the page's snapshot, or `Restart` if that is no longer known. */
function follow(mock, ws, since) {
  const outside = OUTSIDE.test(mock.state);
  if (outside !== (since === 0) || since < (mock.history[0]?.index ?? 0) - 1) return void ws.line({ Restart: true });
  if (outside) return void mock.followers.add(ws);
  const batch = noChanges();
  for (const change of mock.history) if (change.index > since) add(batch, change);
  mock.followers.add(ws);
  ws.line(managers(mock));
  ws.line(line(mock, batch));
  ws.line({ Load: changes.load(mock.world) });
}

function managers(mock) {
  const all = [...mock.world.tables.Nodes.values()].filter((n) => n.Role === "manager");
  const quorum = mock.state !== "no-quorum";
  return { Managers: { Quorum: quorum, Reachable: quorum ? all.filter((n) => n.State === "ready").length : 1, Total: all.length, Leader: quorum ? all.find((n) => n.Leader)?.ID : undefined } };
}

function setState(mock, state) {
  const before = mock.state;
  mock.state = state;
  if (STREAMLESS.test(state)) for (const ws of mock.followers) ws.cut();
  else if (state !== before && (OUTSIDE.test(state) || OUTSIDE.test(before))) {
    tell(mock, { Restart: true });
    mock.followers.clear();
  }
  else tell(mock, managers(mock));
}

function snapshot(mock) {
  const { world, state } = mock;
  const lists = Object.fromEntries(Object.entries(world.tables).map(([name, rows]) => [name, [...rows.values()]]));
  const none = Object.fromEntries(Object.keys(lists).map((name) => [name, []]));
  if (state === "no-swarm") return { Index: 0, Swarm: { State: "inactive" }, ...none };
  if (state === "locked") return { Index: 0, Swarm: { State: "locked", Role: "manager" }, ...none };
  if (state === "worker") return { Index: 0, Swarm: { ...world.swarm, Role: "worker" }, ...none };
  return { Index: world.index, Time: new Date().toISOString(), Swarm: world.swarm, ...lists };
}

function session(mock, request, body) {
  if (request.method === "POST" && body?.Key === "used") throw { status: 401, message: "this link was used or is too old" };
  if (mock.state === "no-session") throw { status: 401, message: "this link was used before, or is too old" };
  if (request.method === "DELETE") return undefined;
  // A new link replaces the cookie, and with it the key of all tabs.
  if (request.method === "POST" && body?.Key === "next") mock.key = "next-key";
  if (request.method === "GET" && request.headers["x-skep-key"] !== mock.key) throw { status: 401, message: "this browser has no session" };
  return { Key: mock.key, Role: mock.state === "viewer" ? "viewer" : "admin", Until: null };
}

async function answer(mock, request, response) {
  const url = new URL(request.url, "http://mock");
  const command = /^\/mock\/([\w-]+)$/.exec(url.pathname);
  if (command) return void response.end(`${(setState(mock, command[1]), command[1])}\n`);
  if (url.pathname.startsWith("/ui/") && url.pathname !== "/ui/session") return file(url.pathname, response);
  let body = "";
  for await (const part of request) body += part;
  if (mock.state === "loading" && url.pathname !== "/ui/session") return;
  let status = 200;
  let result;
  try {
    result = await route(mock, request, response, url, body ? JSON.parse(body) : undefined);
    if (response.headersSent) return;
  } catch (error) {
    status = error.status ?? 500;
    result = { message: error.message ?? String(error) };
  }
  if (result === undefined) return void response.writeHead(status === 200 ? 204 : status).end();
  const text = JSON.stringify(result);
  const zip = /gzip/.test(request.headers["accept-encoding"] ?? "") && text.length > 1000;
  response.writeHead(status, { "Content-Type": "application/json", "Cache-Control": "no-store", ...(zip ? { "Content-Encoding": "gzip" } : {}) });
  response.end(zip ? gzipSync(text, { level: 1 }) : text);
}

function route(mock, request, response, url, body) {
  if (url.pathname === "/ui/session") return session(mock, request, body);
  if (request.headers["x-skep-key"] !== mock.key || mock.state === "no-session") throw { status: 401, message: "this session has ended" };
  if (url.pathname === "/skep/v1/watch/all") return snapshot(mock);
  const changing = request.method !== "GET" && url.pathname !== "/skep/v1/forecast";
  if (changing && mock.state === "rejected") throw { status: 500, message: "rpc error: code = Unknown desc = update out of sequence" };
  if (changing && mock.state === "viewer") throw { status: 403, message: "viewers cannot change anything" };
  for (const [method, path, handle] of [...details.routes, ...deploys.routes, ...features.routes, ...swarm.routes, ...engine.routes]) {
    const match = method === request.method && path.exec(decodeURIComponent(url.pathname));
    if (match) return handle({ world: mock.world, state: mock.state, request, response, url, match, body });
  }
  throw { status: 404, message: `page not found: ${request.method} ${url.pathname}` };
}

function file(path, response) {
  const name = path.slice("/ui/".length);
  const found = /^[\w.-]+$/.test(name) && existsSync(join(DIST, name)) ? name : name.startsWith("terminal/") ? "terminal.html" : "index.html";
  const policy = found === "terminal.html" ? TERMINAL_POLICY : POLICY;
  response.writeHead(200, { "Content-Type": TYPES[extname(found)], "Content-Security-Policy": policy, "Referrer-Policy": "no-referrer", "Cache-Control": "no-store" });
  createReadStream(join(DIST, found)).pipe(response);
}

function upgrade(mock, request, stream) {
  const url = new URL(request.url, "http://mock");
  const allowed = (request.headers["sec-websocket-protocol"] ?? "").includes(`skep.key.${mock.key}`);
  if (!allowed || STREAMLESS.test(mock.state)) return void stream.end("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n");
  const ws = accept(request, stream);
  mock.sockets.add(ws);
  const ended = (more) => () => { mock.sockets.delete(ws); mock.followers.delete(ws); more?.(); };
  ws.onClose = ended();
  if (url.pathname === "/skep/v1/watch") {
    return follow(mock, ws, Number(url.searchParams.get("since")));
  }
  for (const [path, handle] of details.sockets) {
    const match = path.exec(decodeURIComponent(url.pathname));
    if (!match) continue;
    handle({ world: mock.world, state: mock.state, url, match, ws });
    ws.onClose = ended(ws.onClose);
    return;
  }
  ws.close(1008);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const options = Object.fromEntries([...process.argv.slice(2).join(" ").matchAll(/--(\w+)[ =](\S+)/g)].map(([, name, value]) => [name, value]));
  const mock = await start({ port: 8420, ...options });
  console.log(mock.link);
}
