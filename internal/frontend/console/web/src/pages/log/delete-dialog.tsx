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

  async function submit() {
    await deleteLog(log.id);
    navigate(href("logs"));
  }
  return (
    <Dialog
      title={`Delete ${log.name}?`}
      verb="Delete"
      danger
      disabled={typed !== log.name}
      command={cli("log delete", [log.name])}
      submit={submit}
      onClose={onClose}
    >
      <Notice tone="warn">
        This deletes <strong>{log.name}</strong> with its {plural(entryCount(log), "entry", "entries")}. It cannot be undone.
      </Notice>
      <Field label="Type the log's name to confirm" value={typed} onInput={setTyped} />
    </Dialog>
  );
}
