import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { isUncertain } from "../api/errors";
import { useAction } from "../hooks/use-action";
import type { PreviewState } from "../hooks/use-preview";
import { Command } from "./command";
import { Notice } from "./states";

interface Props {
  title: string;
  /** The text of the button that submits. */
  verb: string;
  /** The text of the button that closes. */
  dismiss?: string;
  danger?: boolean;
  disabled?: boolean;
  /** What the dialog shows of the node's state. Submit must call its confirm. */
  preview?: PreviewState<unknown>;
  command: string;
  /** What to do if the outcome is unknown. */
  ifUncertain?: string;
  /** The user may close the dialog while submit runs. */
  interruptible?: boolean;
  /** The dialog closes if it succeeds, and else shows the error. */
  submit: () => Promise<unknown>;
  onClose: () => void;
  children: ComponentChildren;
}

/** A modal form for one change. */
export function Dialog({
  title,
  verb,
  dismiss = "Cancel",
  danger,
  disabled,
  preview,
  command,
  ifUncertain,
  interruptible,
  submit,
  onClose,
  children,
}: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const { busy, error, run } = useAction();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = () => dialog.current?.close();

  function onSubmit(event: Event) {
    event.preventDefault();
    run(() => submit().then(close));
  }

  const locked = busy && !interruptible; // the dialog stays open, so that the outcome is seen
  function onKeyDown(event: KeyboardEvent) {
    // A browser lets a second Escape close the dialog whatever onCancel does. The late answer would then leave the next form.
    if (locked && event.key === "Escape") event.preventDefault();
  }
  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={onClose}
      onCancel={(event) => locked && event.preventDefault()}
      onKeyDown={onKeyDown}
    >
      <form onSubmit={onSubmit}>
        <h2 id={id}>{title}</h2>
        {children}
        <Command text={command} />
        <div class="outcome">
          {preview?.error && preview.error.message !== error?.message && <Notice tone="warn">{preview.error.message}</Notice>}
          {error && (
            <Notice tone="bad">
              {isUncertain(error) && <strong>The outcome is unknown. {ifUncertain ?? "Check it before you try again."} </strong>}
              {error.message}
            </Notice>
          )}
          <div class="actions">
            <button type="button" disabled={locked} onClick={close}>
              {dismiss}
            </button>
            <button
              type="submit"
              class={danger ? "danger" : "primary"}
              disabled={Boolean(disabled) || preview?.missing}
              aria-busy={busy}
            >
              {busy && <span class="spinner" />}
              {verb}
            </button>
          </div>
        </div>
      </form>
    </dialog>
  );
}
