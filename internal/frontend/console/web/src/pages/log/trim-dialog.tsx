import { useMemo, useState } from "preact/hooks";
import { entryCount, trim, type Log } from "../../api/logs";
import type { Release } from "../../api/preview";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { amount, PreviewNotice, unlessInvalid } from "../../components/preview";
import { usePreview, type PreviewState } from "../../hooks/use-preview";
import { moment, plural } from "../../lib/format";
import { parseLsnOrTime, withZone } from "../../lib/position";
import { useCli } from "../../session";
import type { LogDialogProps } from "./view";

type Point = ReturnType<typeof parseLsnOrTime>;

/** Names the entries that a trim would remove. */
function removed(log: Log, at: Point | undefined, state: PreviewState<Release>): string {
  if (!at) return "the oldest entries";
  const figures = (own: string) => amount({ noun: "log", name: log.name }, state, own);
  if ("micros" in at) return `${figures("all entries")} appended before ${moment(at.micros)}`;
  const first = BigInt(log.firstLsn);
  if (at.lsn <= first) return "no entries";
  const uncounted = at.lsn < BigInt(log.cleaning?.toLsn ?? 0) || at.lsn > BigInt(log.tailLsn);
  const own = uncounted ? "all entries" : plural(entryCount(log, at.lsn), "entry", "entries");
  return `${figures(own)}, LSN ${first} to ${at.lsn - 1n},`;
}

export function TrimDialog({ log, reload, onClose }: LogDialogProps) {
  const cli = useCli();
  const [input, setInput] = useState("");
  const text = input.trim();
  const flags = /^\d*$/.test(text) ? { before: text || "LSN" } : { "before-time": withZone(text) };
  // A time such as -30d is fixed when it is typed, so that no more goes than was shown.
  const point = useMemo(() => unlessInvalid(() => parseLsnOrTime("Before", text)), [text]);
  const state = usePreview(point && trim(log.id, point));

  async function submit() {
    if (!point) parseLsnOrTime("Before", text); // it throws what is wrong
    await state.confirm();
    reload();
  }
  return (
    <Dialog
      title={`Trim ${log.name}?`}
      verb="Trim"
      danger
      preview={state}
      command={cli("log trim", [log.name], flags)}
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="Before"
        value={input}
        onInput={setInput}
        required
        hint={`The first LSN to keep, from ${log.firstLsn} to ${log.tailLsn}, or a time such as 2026-01-31 15:04 or -30d`}
      />
      <PreviewNotice subject={{ noun: "log", name: log.name }} state={state}>
        This removes {removed(log, point, state)} from <strong>{log.name}</strong>.
      </PreviewNotice>
    </Dialog>
  );
}
