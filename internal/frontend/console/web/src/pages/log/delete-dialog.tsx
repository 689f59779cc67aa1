import { useState } from "preact/hooks";
import { deleteLog, entryCount, type Log } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

export function DeleteDialog({ log, onClose }: LogDialogProps) {
  const content = plural(entryCount(log), "entry", "entries");
  return (
    <ConfirmDelete noun="log" target={log} content={content} remove={(erase) => deleteLog(log.id, erase)} onClose={onClose} />
  );
}

interface Props {
  noun: "log" | "topic";
  target: Pick<Log, "name" | "config">;
  /** What is deleted with it. */
  content: string;
  remove: (erase: boolean) => Promise<unknown>;
  onClose: () => void;
}

export function ConfirmDelete({ noun, target: { name, config }, content, remove, onClose }: Props) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const [erase, setErase] = useState(false);

  async function submit() {
    await remove(erase);
    navigate(href(`${noun}s`));
  }
  return (
    <Dialog
      title={`Delete ${name}?`}
      verb="Delete"
      danger
      disabled={typed !== name}
      command={cli(`${noun} delete`, [name], { erase })}
      submit={submit}
      onClose={onClose}
    >
      <Notice tone="warn">
        This deletes <strong>{name}</strong> with its {content}. It cannot be undone.
      </Notice>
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
