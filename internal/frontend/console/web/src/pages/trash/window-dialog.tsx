import { useState } from "preact/hooks";
import { windowSetting, type Trash } from "../../api/trash";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { usePreview } from "../../hooks/use-preview";
import { durationInWords, plural } from "../../lib/format";
import { durationText, parseDuration } from "../../lib/units";
import { useCli } from "../../session";

/** Returns microseconds. Only "off" and a zero turn the trash off; an empty field does not. */
function parseWindow(text: string): bigint {
  if (text.trim() === "") throw new Error("The window is empty; want a duration such as 24h, or off.");
  return text.trim() === "off" ? 0n : parseDuration("The window", text);
}

/** What is typed may not be a duration yet. Submitting says what is wrong with it. */
function draftWindow(text: string): bigint | undefined {
  try {
    return parseWindow(text);
  } catch {
    return undefined;
  }
}

export function WindowDialog({ trash, reload, onClose }: { trash: Trash; reload: () => void; onClose: () => void }) {
  const cli = useCli();
  const [text, setText] = useState(durationText(trash.windowMicros) || "24h");
  const [typed, setTyped] = useState("");
  const draft = draftWindow(text);
  const preview = usePreview(draft === undefined ? undefined : windowSetting(draft));
  const expired = preview.view?.items ?? 0;

  async function submit() {
    parseWindow(text); // it throws what is wrong
    await preview.confirm();
    reload();
  }
  return (
    <Dialog
      title="The window of the trash"
      verb="Save"
      preview={preview}
      danger={expired > 0}
      disabled={expired > 0 && typed !== "yes"}
      command={cli("trash window", [text.replaceAll(" ", "") || "DURATION"])}
      submit={submit}
      onClose={onClose}
    >
      <Field label="Window" value={text} onInput={setText} required hint="Such as 24h or 7d, or off. For the whole cluster" />
      <p aria-live="polite">
        {draft === 0n && "The trash will be off, so a deletion is final."}
        {draft ? `The trash will keep an item for ${durationInWords(draft)}.` : ""}
      </p>
      {expired > 0 && (
        <>
          <Notice tone="warn">This removes {plural(expired, "item")} from the trash. It cannot be undone.</Notice>
          <Field label="Type yes to confirm" value={typed} onInput={setTyped} />
        </>
      )}
    </Dialog>
  );
}
