import { useState } from "preact/hooks";
import { entryCount, logDeletion, type Log } from "../../api/logs";
import type { Change, Release } from "../../api/preview";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { amount, PreviewNotice } from "../../components/preview";
import { usePreview } from "../../hooks/use-preview";
import { plural } from "../../lib/format";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

export function DeleteDialog({ log, onClose }: LogDialogProps) {
  const content = plural(entryCount(log), "entry", "entries");
  return (
    <ConfirmDelete noun="log" target={log} content={content} change={(erase) => logDeletion(log.id, erase)} onClose={onClose} />
  );
}

interface Props {
  noun: "log" | "topic";
  target: Pick<Log, "name" | "config">;
  /** What is deleted with it, as far as the page knows. */
  content: string;
  change: (erase: boolean) => Change<Release>;
  onClose: () => void;
}

export function ConfirmDelete({ noun, target: { name, config }, content, change, onClose }: Props) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const [erase, setErase] = useState(false);
  const subject = { noun, name };
  const state = usePreview(change(erase));
  const partitions = state.view?.partitions;

  async function submit() {
    await state.confirm();
    navigate(href(`${noun}s`));
  }
  return (
    <Dialog
      title={`Delete ${name}?`}
      verb="Delete"
      danger
      disabled={typed.trim() !== name}
      preview={state}
      command={cli(`${noun} delete`, [name], { erase })}
      submit={submit}
      onClose={onClose}
    >
      <PreviewNotice subject={subject} state={state} deletes>
        This deletes <strong>{name}</strong> with {amount(subject, state, content)}
        {partitions && ` in ${plural(partitions, "partition")}`}.
      </PreviewNotice>
      {config?.encrypt && (
        <Field
          label="Its key"
          value={erase ? "destroy" : "keep"}
          onInput={(value) => setErase(value === "destroy")}
          options={["keep", "destroy"]}
          hint={`Without the key, no backup of the ${noun} can be read`}
        />
      )}
      <Field label={`Type the ${noun}'s name to confirm`} value={typed} onInput={setTyped} />
    </Dialog>
  );
}
