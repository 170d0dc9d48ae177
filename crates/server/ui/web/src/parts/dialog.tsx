// Dialogs: the browser's own, which keep the focus inside and close with Escape.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Copy } from "./copy.tsx";
import { toast } from "./toast.tsx";

type Content = (close: () => void) => ComponentChildren;

let open: { name: string; content: Content } | undefined;
let redraw = () => {};

/** Opens a dialog. `name` is its title for screen readers. A dialog that is already open is replaced. */
export function openDialog(name: string, content: Content): void {
  open = { name, content };
  redraw();
}

export function closeDialog(): void {
  open = undefined;
  redraw();
}

/** Draws the open dialog. Mounted once, by the page's frame. */
export function Dialogs() {
  const [, draw] = useState(0);
  const element = useRef<HTMLDialogElement>(null);
  // Before the next event: keys that are pressed right after the one that opens a dialog belong to it.
  useLayoutEffect(() => {
    redraw = () => draw((n) => n + 1);
  }, []);
  useLayoutEffect(() => {
    const dialog = element.current;
    if (open && dialog && !dialog.open) {
      dialog.showModal();
      dialog.querySelector<HTMLElement>("[data-first]")?.focus();
    }
    if (!open && dialog?.open) dialog.close();
  });
  return (
    <dialog
      ref={element}
      aria-label={open?.name}
      // The event comes late: another dialog may be open by now.
      onClose={() => element.current?.open || closeDialog()}
      // A click on the backdrop has the dialog itself as its target.
      onMouseDown={(event) => event.target === element.current && closeDialog()}
    >
      {open && <div class="sheet">{open.content(closeDialog)}</div>}
    </dialog>
  );
}

/** Gives an element the focus when its dialog opens; the first one wins. Use it as `ref`: with `autofocus`, browsers log messages. */
export function first(element: HTMLElement | null): void {
  if (!element) return;
  element.dataset["first"] = "";
  const dialog = element.closest("dialog");
  if (dialog?.open && dialog.querySelector("[data-first]") === element) element.focus();
}

export interface Action {
  title: string;
  /** What will happen. */
  children?: ComponentChildren;
  /** The same as a command, ready to copy. */
  command?: string | undefined;
  /** Text of the button, for example `Drain`. */
  label: string;
  danger?: boolean;
  /** Name that must be typed first. */
  typed?: string | undefined;
  /** True if `run` continues when the dialog is closed. Its error then becomes a message. */
  outlasts?: boolean;
  /** Sends the request. A rejection stays visible in the dialog. */
  run: () => Promise<unknown>;
}

/** Asks for confirmation, runs the action, and shows the server's error text next to the button. */
export function confirmAction(action: Action): void {
  openDialog(action.title, (close) => <Confirm {...action} close={close} />);
}

/** Content of a confirmation, for dialogs that change while they are open. */
export function Confirm(props: Action & { close: () => void; disabled?: boolean }) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const [name, setName] = useState("");
  // Empty after the user has closed the dialog. Another one may be open when the action ends.
  const form = useRef<HTMLFormElement>(null);
  const ready = !busy && !props.disabled && (!props.typed || name === props.typed);
  const submit = async (event: Event) => {
    event.preventDefault();
    if (!ready) return;
    setBusy(true);
    setError("");
    try {
      await props.run();
      if (form.current) props.close();
    } catch (cause) {
      const text = cause instanceof Error ? cause.message : String(cause);
      if (!form.current && props.outlasts) toast(text, { bad: true });
      setError(text);
      setBusy(false);
    }
  };
  return (
    <form ref={form} onSubmit={submit}>
      <h2>{props.title}</h2>
      {props.children}
      {props.typed && (
        <label class="field">
          <span>Type <b>{props.typed}</b> to confirm</span>
          <input value={name} onInput={(e) => setName(e.currentTarget.value)} ref={first} autocomplete="off" spellcheck={false} />
        </label>
      )}
      {props.command && <Copy text={props.command} />}
      {error && <p class="error" role="alert">{error}</p>}
      <div class="buttons">
        <button type="button" onClick={props.close}>{busy ? "Close" : "Cancel"}</button>
        <button type="submit" class={props.danger ? "main danger" : "main"} disabled={!ready} ref={first}>
          {busy ? "Working…" : props.label}
        </button>
      </div>
    </form>
  );
}
