import { createContext, Fragment, type ComponentChildren } from "preact";
import { useContext, useId, useLayoutEffect, useState } from "preact/hooks";

interface OpenDialog {
  /** The id of its button. */
  owner: string;
  render: (close: () => void) => ComponentChildren;
}

const Host = createContext<(change: (old?: OpenDialog) => OpenDialog | undefined) => void>(() => {
  throw new Error("A DialogButton is outside a DialogHost.");
});

/**
 * Renders the open dialog beside the page, and not beside its button. So the dialog keeps its input and the focus when
 * an answer moves or removes the button.
 */
export function DialogHost({ children }: { children: ComponentChildren }) {
  const [open, setOpen] = useState<OpenDialog>();
  return (
    <Host value={setOpen}>
      {children}
      {open && <Fragment key={open.owner}>{open.render(() => setOpen(undefined))}</Fragment>}
    </Host>
  );
}

interface Props {
  label: ComponentChildren;
  /** The accessible name, if the label alone is ambiguous. */
  name?: string;
  class?: string;
  children: OpenDialog["render"];
}

/** A button that opens a dialog with a fresh form. The dialog gets the button's new props, and outlives it with the last ones. */
export function DialogButton({ label, name, class: className, children: render }: Props) {
  const setOpen = useContext(Host);
  const owner = useId();
  useLayoutEffect(() => setOpen((old) => (old?.owner === owner ? { owner, render } : old)), [setOpen, owner, render]);
  return (
    <button
      type="button"
      class={className}
      aria-label={name}
      aria-haspopup="dialog"
      onClick={() => setOpen(() => ({ owner, render }))}
    >
      {label}
    </button>
  );
}
