import { useState } from "preact/hooks";
import { cursorReset, type Consumer } from "../../api/consumers";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { usePreview } from "../../hooks/use-preview";
import { plural } from "../../lib/format";
import { parseStart, withZone } from "../../lib/position";
import { useCli } from "../../session";

export function ResetDialog({ consumer, reload, onClose }: { consumer: Consumer; reload: () => void; onClose: () => void }) {
  const { log, logId, cursor } = consumer;
  const cli = useCli();
  const [input, setInput] = useState("");
  const preview = usePreview(cursorReset(logId, cursor.name));
  const shown = preview.view;
  const tail = shown && String(BigInt(shown.nextLsn) + BigInt(shown.lag));
  const typed = input.trim();
  // The tail is the one that is shown, so that the reset skips no entry that has arrived since.
  const to = tail && ["tail", "latest"].includes(typed) ? tail : typed;

  async function submit() {
    await preview.confirm({ to: parseStart(to, "To") });
    reload();
  }
  return (
    <Dialog
      title={`Reset ${cursor.name} of ${log}?`}
      verb="Reset"
      danger
      preview={preview}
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
        {shown &&
          `The cursor is at LSN ${shown.nextLsn}, ${plural(shown.lag, "entry", "entries")} before the tail at LSN ${tail}.`}{" "}
        An earlier position delivers entries again, and a later one skips them. A consumer that is running stops with an error,
        and must be started again.
      </Notice>
    </Dialog>
  );
}
