// Logs of one or more services: followed, filtered, paused, copied and saved.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { nextFrame } from "../core/draw.ts";
import { count } from "../core/format.ts";
import { useKeys } from "../core/keys.ts";
import { store } from "../core/store.ts";
import { taskName } from "../core/summary.ts";
import { param, setParams } from "../core/url.ts";
import { copyText } from "../parts/copy.tsx";
import { toast } from "../parts/toast.tsx";
import { expression, lineTest } from "./filter.ts";
import { follow, type FeedState } from "./feed.ts";
import { LEVELS, plain, type Level, type LogLine } from "./line.ts";
import { LINES, LogModel } from "./model.ts";
import { Pane } from "./pane.tsx";

export function nameOf(line: LogLine): string {
  if (!line.Task) return "";
  const task = store.Tasks.get(line.Task);
  const service = store.Services.get(line.Service);
  // The managers forget old tasks before the view forgets their lines.
  if (!task) return `${service?.Name ?? "?"}.${line.Task.slice(0, 5)}`;
  return taskName(task, service, store.Nodes.get(task.Node ?? ""));
}

/** `split` shows each service in a column of its own. */
export function LogView({ of, split = false }: { of: readonly string[]; split?: boolean }) {
  const ids = of.join();
  const task = param("task");
  const models = useMemo(() => {
    const groups = split ? of.map((id) => [id]) : [of];
    return groups.map((group) => ({ group, model: new LogModel(Math.ceil(LINES / groups.length)) }));
  }, [ids, split, task]);
  const [state, setState] = useState<FeedState>({ state: "connecting" });
  const [active, setActive] = useState(0);
  const [, draw] = useState(0);
  const redraw = useRef(() => draw((n) => n + 1)).current;

  useEffect(() => {
    const byService = new Map(models.flatMap(({ group, model }) => group.map((id) => [id, model] as const)));
    const only = models[0]?.model;
    // The managers continue the log of a task with that of its replacements.
    return follow(task ? [task] : of, (line) => {
      (byService.get(line.Service) ?? only)?.push(line);
      nextFrame(redraw);
    }, setState);
  }, [models, task]);

  const query = param("q");
  const level = (LEVELS as readonly string[]).includes(param("level")) ? (param("level") as Level) : "";
  const found = useMemo(() => expression(query), [query]);
  const pattern = found instanceof RegExp ? found : undefined;
  useMemo(() => {
    for (const { model } of models) model.setTest(lineTest(pattern, level));
  }, [models, pattern, level]);

  for (const { model } of models) model.flush();
  const paused = models.some(({ model }) => model.paused);
  const pause = (on: boolean) => {
    for (const { model } of models) model.pause(on);
    redraw();
  };
  return (
    <section class="d-logs" aria-label="Logs">
      <Tools
        query={query} level={level} task={task} error={found instanceof Error ? found.message : ""} paused={paused} pause={pause}
        lines={() => models.flatMap(({ model }) => matching(model))}
      />
      <div class="d-panes">
        {models.map(({ group, model }, i) => (
          <Pane
            key={group.join()} title={split ? (store.Services.get(group[0] ?? "")?.Name ?? "") : ""} model={model} pattern={pattern} pause={pause}
            active={i === Math.min(active, models.length - 1)} activate={() => setActive(i)}
          />
        ))}
      </div>
      <Status state={state} models={models.map((m) => m.model)} paused={paused} resume={() => pause(false)} />
    </section>
  );
}

function matching(model: LogModel): LogLine[] {
  const out: LogLine[] = [];
  for (let i = 0; i < model.shown.length; i += 1) {
    const line = model.shown.at(i);
    if (line) out.push(line);
  }
  return out;
}

function asText(lines: readonly LogLine[]): string {
  return lines.map((l) => `${l.Time}Z ${nameOf(l)} ${plain(l.Line)}\n`).join("");
}

function save(text: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
  link.download = `logs-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.txt`;
  link.click();
  // The browser reads the text after the click.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

interface ToolsProps {
  query: string;
  level: string;
  task: string;
  error: string;
  paused: boolean;
  pause: (on: boolean) => void;
  lines: () => LogLine[];
}

function Tools({ query, level, task, error, paused, pause, lines }: ToolsProps) {
  const input = useRef<HTMLInputElement>(null);
  const copy = async () => {
    const all = lines();
    await copyText(asText(all));
    toast(`${count(all.length, "line")} copied.`);
  };
  useKeys("Logs", [
    { key: "/", label: "filter with a regular expression", run: () => input.current?.focus() },
    { key: " ", label: "pause or continue", run: () => pause(!paused) },
    { key: "Escape", label: "clear the filter", run: () => setParams({ q: "", level: "", task: "" }) },
  ]);
  return (
    <div class="toolbar">
      <label class="filter">
        <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true"><path class="line" d="M11 11l3 3M7 2.5a4.5 4.5 0 1 1 0 9a4.5 4.5 0 0 1 0-9z" /></svg>
        <input
          ref={input} type="search" value={query} aria-label="Filter with a regular expression" placeholder="Regular expression" aria-invalid={!!error}
          title={error} onInput={(e) => setParams({ q: e.currentTarget.value })} autocomplete="off" spellcheck={false}
          onKeyDown={(e) => { if (e.key === "Escape") { setParams({ q: "" }); e.currentTarget.blur(); } }}
        />
        <kbd aria-hidden="true">/</kbd>
      </label>
      <select aria-label="Level" value={level} onChange={(e) => setParams({ level: e.currentTarget.value })}>
        <option value="">All levels</option>
        <option value="error">Errors</option>
        <option value="warn">Warnings and errors</option>
        <option value="info">Without debug</option>
      </select>
      {task && <button type="button" onClick={() => setParams({ task: "" })}>Only one task ×</button>}
      {error && <span class="error" role="alert">{error.replace(/^Invalid regular expression: /, "")}</span>}
      <span class="space" />
      <button type="button" aria-pressed={paused} onClick={() => pause(!paused)}>{paused ? "Continue" : "Pause"}</button>
      <button type="button" onClick={copy}>Copy</button>
      <button type="button" onClick={() => save(asText(lines()))}>Download</button>
    </div>
  );
}

const WORDS: Record<FeedState["state"], string> = { connecting: "connecting", live: "following", lost: "connection lost, trying again" };

function Status({ state, models, paused, resume }: { state: FeedState; models: LogModel[]; paused: boolean; resume: () => void }) {
  const rate = useRate(() => models.reduce((sum, m) => sum + m.received, 0));
  const missed = models.reduce((sum, m) => sum + m.missed, 0);
  const lines = models.reduce((sum, m) => sum + m.shown.length, 0);
  return (
    <div class="d-status">
      {state.error ? <span class="error" role="alert">{state.error}</span> : <span>{paused ? "paused" : WORDS[state.state]}</span>}
      <span>{count(lines, "line")}</span>
      {rate > 0 && <span>{rate.toLocaleString("en")} lines/s</span>}
      <span class="space" />
      <span class="d-hints" aria-hidden="true"><kbd>↑</kbd><kbd>↓</kbd> move</span>
      <span class="d-hints" aria-hidden="true"><kbd>↵</kbd> open</span>
      <span class="d-hints" aria-hidden="true"><kbd>e</kbd> next error</span>
      {paused && <span class="d-hints" aria-hidden="true"><kbd>Esc</kbd> follow</span>}
      {paused && <button type="button" class="d-resume" onClick={resume}>{missed > 0 ? `↓ ${count(missed, "new line")}` : "↓ Continue"}</button>}
    </div>
  );
}

/** Increase of a counter in the last second. */
function useRate(total: () => number): number {
  const [rate, setRate] = useState(0);
  const read = useRef(total);
  read.current = total;
  useEffect(() => {
    let last = read.current();
    const timer = setInterval(() => {
      const now = read.current();
      setRate(now - last);
      last = now;
    }, 1000);
    return () => clearInterval(timer);
  }, []);
  return rate;
}
