import { useState } from "preact/hooks";
import { setCursor, type Consumer } from "../../api/consumers";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { parseStart, withZone } from "../../lib/position";
import { useCli } from "../../session";

export function ResetDialog({ consumer, reload, onClose }: { consumer: Consumer; reload: () => void; onClose: () => void }) {
  const { log, logId, cursor } = consumer;
  const cli = useCli();
  const [input, setInput] = useState("");
  const to = input.trim();

  async function submit() {
    await setCursor(logId, cursor.name, to === "tail" || to === "latest" ? { from: "READ_FROM_TAIL" } : parseStart(to, "To"));
    reload();
  }
  return (
    <Dialog
      title={`Reset ${cursor.name} of ${log}?`}
      verb="Reset"
      danger
      command={cli("cursor set", [log, cursor.name, withZone(to) || "POSITION"])}
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="To"
        value={input}
        onInput={setInput}
        required
        hint="earliest, tail, an LSN, or a time such as 2026-01-31 15:04 or -5m"
      />
      <Notice tone="warn">
        The cursor is at LSN {cursor.nextLsn}. An earlier position delivers entries again, and a later one skips them. A consumer
        that is running stops with an error, and must be started again.
      </Notice>
    </Dialog>
  );
}
