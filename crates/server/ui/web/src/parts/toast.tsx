// Short messages at the bottom of the page, read aloud by screen readers.
import { useEffect, useState } from "preact/hooks";

interface Message {
  text: string;
  bad: boolean;
  action?: { label: string; run: () => void } | undefined;
}

/** Time for which a message stays, in milliseconds. With an action such as Undo, it stays longer. */
const STAY = 5_000;
const STAY_ACTION = 30_000;
/** More messages would cover the page. */
const MAX = 3;

let messages: Message[] = [];
let redraw = () => {};

function remove(message: Message): void {
  messages = messages.filter((m) => m !== message);
  redraw();
}

/** Shows a message. `action` adds a button, for example Undo. */
export function toast(text: string, options: { bad?: boolean; action?: Message["action"] } = {}): void {
  const message: Message = { text, bad: options.bad ?? false, action: options.action };
  messages = [...messages, message].slice(-MAX);
  redraw();
  setTimeout(() => remove(message), message.action ? STAY_ACTION : STAY);
}

export function Toasts() {
  const [, draw] = useState(0);
  useEffect(() => {
    redraw = () => draw((n) => n + 1);
  }, []);
  return (
    <div class="toasts" role="status" aria-live="polite">
      {messages.map((m) => (
        <div class={m.bad ? "toast bad" : "toast"} key={m}>
          <span>{m.text}</span>
          {m.action && (
            <button type="button" onClick={() => { remove(m); m.action?.run(); }}>{m.action.label}</button>
          )}
          <button type="button" class="icon" aria-label="Dismiss" onClick={() => remove(m)}>×</button>
        </div>
      ))}
    </div>
  );
}
