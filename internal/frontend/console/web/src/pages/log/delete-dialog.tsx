import { useState } from "preact/hooks";
import { deleteLog, entryCount } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

export function DeleteDialog({ log, onClose }: LogDialogProps) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const [erase, setErase] = useState(false);

  async function submit() {
    await deleteLog(log.id, erase);
    navigate(href("logs"));
  }
  return (
    <Dialog
      title={`Delete ${log.name}?`}
      verb="Delete"
      danger
      disabled={typed !== log.name}
      command={cli("log delete", [log.name], { erase })}
      submit={submit}
      onClose={onClose}
    >
      <Notice tone="warn">
        This deletes <strong>{log.name}</strong> with its {plural(entryCount(log), "entry", "entries")}. It cannot be undone.
      </Notice>
      {log.config?.encrypt && (
        <Field
          label="Its key"
          value={erase ? "destroy" : "keep"}
          onInput={(value) => setErase(value === "destroy")}
          options={["keep", "destroy"]}
          hint="Without the key, no backup of the log can be read"
        />
      )}
      <Field label="Type the log's name to confirm" value={typed} onInput={setTyped} />
    </Dialog>
  );
}
