// The terminal: a document of its own, because xterm.js inserts style elements, which the page's policy forbids.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal, type ITheme } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import "./terminal.css";
import { get, socket } from "../core/api.ts";
import type { Task } from "../core/rows.ts";

const DARK: ITheme = { background: "#141412", foreground: "#ebe9e4", cursor: "#83aefc", selectionBackground: "#3a4a68" };
const LIGHT: ITheme = {
  background: "#ffffff", foreground: "#1d1b18", cursor: "#1f5fd0", selectionBackground: "#cfdcf5", black: "#1d1b18", white: "#78736a", brightWhite: "#5c5850",
  yellow: "#946200", brightYellow: "#946200", green: "#23784a", brightGreen: "#23784a", cyan: "#12757a", brightCyan: "#12757a",
};

const box = document.getElementById("terminal");
const task = decodeURIComponent(location.pathname.split("/").filter(Boolean).pop() ?? "");
const wantsDark = matchMedia("(prefers-color-scheme: dark)");
const terminal = new Terminal({
  theme: wantsDark.matches ? DARK : LIGHT, cursorBlink: true, scrollback: 10_000, fontSize: 13, lineHeight: 1.2,
  fontFamily: 'ui-monospace, "SF Mono", "Cascadia Mono", "JetBrains Mono", "DejaVu Sans Mono", Menlo, Consolas, monospace',
});
const fit = new FitAddon();
const encoder = new TextEncoder();
let shell: WebSocket | undefined;
/** Keys that are pressed before the shell is open. */
let early = "";
/** More is no typing. */
const MAX_EARLY = 4096;

/** The command in the address, if any. The page of another site may have opened this one, so the user must confirm it. */
const command = new URLSearchParams(location.search).get("command")?.trim() ?? "";
/** When the command was shown. */
let offered = -Infinity;
/** Time for which keys are ignored then, in milliseconds: they were meant for what the user saw before. */
const SURPRISE = 1000;

/** Shows the command in the address and waits for Enter. Control characters could hide a part of it. */
function offer(): void {
  const shown = command.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "\ufffd");
  terminal.write(`This link runs a command in the container:\r\n\r\n  ${shown}\r\n\r\n\x1b[2m── press Enter to run it, or close this tab ──\x1b[0m\r\n`);
  offered = performance.now();
}

/** Opens a shell. Keys go to it until it ends; then Enter opens another. */
function connect(): void {
  const query = new URLSearchParams({ width: String(terminal.cols), height: String(terminal.rows), ...(command ? { command } : {}) });
  const ws = socket(`/skep/v1/shell/${encodeURIComponent(task)}?${query}`);
  let opened = false;
  let last: { ExitCode?: number; Error?: string } = {};
  shell = ws;
  ws.addEventListener("open", () => {
    opened = true;
    if (early) ws.send(encoder.encode(early));
    early = "";
  });
  ws.addEventListener("message", ({ data }) => {
    // Text is not output: it says how the shell has ended.
    if (typeof data === "string") last = JSON.parse(data) ?? {};
    else terminal.write(new Uint8Array(data));
  });
  ws.addEventListener("close", () => {
    shell = undefined;
    const end = last.Error ?? (last.ExitCode === undefined ? "" : `the shell has ended${last.ExitCode ? ` with exit code ${last.ExitCode}` : ""}`);
    const text = end || (opened ? "the connection to the shell was lost" : "no connection to Skep");
    terminal.write(`\r\n\x1b[0m\x1b[2m── ${text} · press Enter to open a new shell ──\x1b[0m\r\n`);
  });
}

function resize(): void {
  fit.fit();
}

async function title(): Promise<void> {
  const found = await get<{ Slot?: number; ServiceID?: string } & Partial<Task>>(`/tasks/${encodeURIComponent(task)}`);
  const service = await get<{ Spec: { Name: string } }>(`/services/${found.ServiceID}`);
  document.title = `${service.Spec.Name}${found.Slot ? `.${found.Slot}` : ""} · shell`;
}

/** Ctrl C must reach the shell, so copying and pasting use Shift as well, as in other terminals. On a Mac, ⌘ needs no help. */
function copyAndPaste(event: KeyboardEvent): boolean {
  if (event.type !== "keydown" || !event.ctrlKey || !event.shiftKey) return true;
  if (event.code === "KeyC" && terminal.hasSelection()) {
    void navigator.clipboard?.writeText(terminal.getSelection());
  } else if (event.code === "KeyV") {
    // The browser's own paste reaches xterm.js through its text field. This works without a permission.
    return false;
  } else return true;
  event.preventDefault();
  return false;
}

if (box) {
  terminal.loadAddon(fit);
  terminal.open(box);
  resize();
  terminal.attachCustomKeyEventHandler(copyAndPaste);
  terminal.onData((data) => {
    if (shell?.readyState === WebSocket.OPEN) shell.send(encoder.encode(data));
    else if (shell?.readyState === WebSocket.CONNECTING) early = (early + data).slice(0, MAX_EARLY);
    else if (!shell && data === "\r" && performance.now() - offered > SURPRISE) connect();
  });
  terminal.onBinary((data) => shell?.readyState === WebSocket.OPEN && shell.send(Uint8Array.from(data, (c) => c.charCodeAt(0))));
  terminal.onResize(({ cols, rows }) => shell?.readyState === WebSocket.OPEN && shell.send(JSON.stringify({ Width: cols, Height: rows })));
  wantsDark.addEventListener("change", () => { terminal.options.theme = wantsDark.matches ? DARK : LIGHT; });
  new ResizeObserver(resize).observe(box);
  if (command) offer();
  else connect();
  terminal.focus();
  void title().catch(() => { document.title = "Shell · Skep"; });
}
