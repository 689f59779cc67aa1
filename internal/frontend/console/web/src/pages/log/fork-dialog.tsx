import { useState } from "preact/hooks";
import { forkLog } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { logHref, navigate } from "../../lib/route";
import { parseLsn } from "../../lib/units";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

export function ForkDialog({ log, onClose }: LogDialogProps) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  const [at, setAt] = useState("");

  async function submit() {
    await forkLog(log.id, name, at ? parseLsn("At LSN", at) : undefined);
    navigate(logHref(name));
  }
  return (
    <Dialog
      title={`Fork ${log.name}`}
      verb="Fork"
      command={cli("log fork", [log.name, name || "DST"], { at })}
      submit={submit}
      onClose={onClose}
    >
      <p>The new log shares the earlier entries without copying them.</p>
      <Field label="Name" value={typed} onInput={setTyped} required hint="Of the new log" />
      <Field label="At LSN" value={at} onInput={setAt} placeholder="the tail" hint="The LSN of the new log's first own entry" />
    </Dialog>
  );
}
