// The visible part of a log. Of 50,000 lines, about 50 are drawn.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { nextFrame } from "../core/draw.ts";
import { store } from "../core/store.ts";
import { pieces } from "./ansi.ts";
import { useCursor } from "./cursor.ts";
import { marked } from "./filter.ts";
import { clock, expanded, levelOf, plain, type LogLine } from "./line.ts";
import type { LogModel } from "./model.ts";
import { nameOf } from "./view.tsx";
import { ROW, visible } from "./window.ts";

/** Longer lines are cut until they are opened: browsers take long to lay them out. */
const MAX_LENGTH = 2_000;
/** Width of a character in pixels, for breaking opened lines. */
const CHARACTER = 7.3;

interface Props {
  title: string;
  model: LogModel;
  pattern: RegExp | undefined;
  pause: (on: boolean) => void;
  /** Whether this pane gets the keys. The one that was used last does. */
  active: boolean;
  activate: () => void;
}

interface Open {
  number: number;
  lines: string[];
}

export function Pane({ title, model, pattern, pause, active, activate }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const [open, setOpen] = useState<Open>();
  const buffer = model.shown;
  const openAt = open ? buffer.indexOf(open.number) : -1;
  const extra = open?.lines.length ?? 0;
  useScroll(box, model, pause);
  // A line near the lower edge is opened into view.
  useLayoutEffect(() => {
    const element = box.current;
    if (!element || openAt < 0) return;
    const end = Math.min((openAt + 1 + extra) * ROW, openAt * ROW + element.clientHeight);
    element.scrollTop = Math.max(element.scrollTop, end - element.clientHeight);
  }, [open]);
  const toggle = (number: number) => {
    const line = buffer.line(number);
    if (!line) return;
    const columns = Math.max(40, Math.floor(((box.current?.clientWidth ?? 800) - 48) / CHARACTER));
    setOpen(open?.number === number ? undefined : { number, lines: expanded(line.Line, columns) });
    if (!model.paused) pause(true);
  };
  const [cursor, setCursor] = useCursor({ box, model, pause, openAt, extra, active, toggle });
  const click = (number: number) => {
    // A click that ends a selection of text is none.
    if (getSelection()?.isCollapsed === false) return;
    setCursor(number);
    toggle(number);
  };
  const { from, to, offset, total } = visible(buffer.length, box.current?.clientHeight ?? 800, model.paused ? box.current?.scrollTop : undefined, openAt, extra);
  const rows = [];
  for (let i = from; i < to; i += 1) {
    const number = buffer.numberAt(i);
    const line = buffer.line(number);
    if (!line) continue;
    // Keys by position reuse the elements of lines that have scrolled away. In a paused log, the focus stays with its line.
    const key = model.paused ? `line ${number}` : i - from;
    rows.push(<Line key={key} line={line} pattern={pattern} open={i === openAt} cursor={number === cursor} click={() => click(number)} />);
    if (i === openAt) rows.push(<pre key="open" class="d-open" style={{ height: `${extra * ROW}px` }}>{open?.lines.join("\n")}</pre>);
  }
  return (
    <div class="d-pane" onFocusIn={activate}>
      {title && <h3>{title}</h3>}
      <div class="d-scroll" ref={box} tabIndex={0} role="log" aria-live="off" aria-label={title ? `Log of ${title}` : "Log"}>
        {buffer.length === 0 && <p class="nothing soft">{buffer.filtered ? "No line matches. Press Esc to clear the filter." : "No lines yet. New ones appear here."}</p>}
        <div class="d-lines" style={{ height: `${total}px` }}><div style={{ transform: `translateY(${offset}px)` }}>{rows}</div></div>
      </div>
    </div>
  );
}

/** Stays at the end of the log until the user scrolls up, and draws the pane again after each scrolling. */
function useScroll(box: { current: HTMLDivElement | null }, model: LogModel, pause: (on: boolean) => void): void {
  const [, draw] = useState(0);
  const last = useRef(0);
  useLayoutEffect(() => {
    const element = box.current;
    if (!element || model.paused) return;
    element.scrollTop = element.scrollHeight;
    last.current = element.scrollTop;
  });
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const again = () => draw((n) => n + 1);
    const scrolled = () => {
      const up = element.scrollTop < last.current - 2;
      const bottom = element.scrollHeight - element.clientHeight - element.scrollTop < ROW / 2;
      last.current = element.scrollTop;
      // Scrolling up is the wish to read: new lines must not move the text.
      if (up && !bottom && !model.paused) pause(true);
      nextFrame(again);
    };
    const resized = new ResizeObserver(() => nextFrame(again));
    element.addEventListener("scroll", scrolled, { passive: true });
    resized.observe(element);
    return () => {
      element.removeEventListener("scroll", scrolled);
      resized.disconnect();
    };
  }, [model]);
}

/** One of six colours. Neighbouring slots of a service differ. */
function color(line: LogLine): number {
  const slot = store.Tasks.get(line.Task)?.Slot ?? line.Task.charCodeAt(0);
  return (slot + line.Service.charCodeAt(0)) % 6;
}

interface LineProps {
  line: LogLine;
  pattern: RegExp | undefined;
  open: boolean;
  cursor: boolean;
  click: () => void;
}

function Line({ line, pattern, open, cursor, click }: LineProps) {
  const level = levelOf(line.Line);
  const text = line.Line.length > MAX_LENGTH ? `${line.Line.slice(0, MAX_LENGTH)}…` : line.Line;
  return (
    <div
      class={`d-line${level ? ` d-${level}` : ""}${open ? " d-opened" : ""}${cursor ? " d-cursor" : ""}`} onClick={click}
      {...(cursor && { tabIndex: -1, role: "article", "aria-label": `${plain(text)}, ${nameOf(line)}, ${clock(line.Time)}${open ? ", opened" : ""}` })}
    >
      <time>{clock(line.Time)}</time>
      <span class={`d-task d-c${color(line)}`}>{nameOf(line)}</span>
      <span class="d-text">
        {pattern
          ? marked(plain(text), pattern).map((part, i) => (i % 2 ? <mark key={i}>{part}</mark> : part))
          : pieces(text).map((p, i) => (p.style ? <span key={i} class={p.style}>{p.text}</span> : p.text))}
      </span>
    </div>
  );
}
