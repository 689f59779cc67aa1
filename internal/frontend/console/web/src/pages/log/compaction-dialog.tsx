import { useState } from "preact/hooks";
import { configuration, type Compaction } from "../../api/logs";
import { confirmChange } from "../../api/preview";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { unlessInvalid, useSettingsQuestion } from "../../components/preview";
import type { Flags } from "../../lib/shell";
import { durationText, parseDuration } from "../../lib/units";
import { useCli } from "../../session";
import { formOf, parseForm } from "./config";
import type { LogDialogProps } from "./view";

/** The keys are the CLI's flags, and the values what an empty field means. */
const defaults = { "tombstone-age": "1d", "compact-dirty-ratio": "0.5", "compact-min-lag": "0", "compact-max-lag": "0" };
type Form = typeof defaults;

function parse(enabled: boolean, form: Form): Compaction {
  const [age, ratio] = [form["tombstone-age"].trim(), form["compact-dirty-ratio"].trim()];
  if (!(Number(ratio) >= 0 && Number(ratio) <= 1)) throw new Error(`Dirty ratio is "${ratio}"; want a number from 0 to 1.`);
  // The API takes 0 for the default, so a typed 0 is sent as the smallest value, as the CLI does.
  return {
    enabled,
    tombstoneAgeMicros: age ? String(parseDuration("Tombstone age", age) || 1n) : "0",
    dirtyRatio: ratio ? Math.max(Number(ratio), 1e-18) : 0,
    minLagMicros: String(parseDuration("Minimum lag", form["compact-min-lag"])),
    maxLagMicros: String(parseDuration("Maximum lag", form["compact-max-lag"])),
  };
}

export function CompactionDialog({ log: current, reload, onClose }: LogDialogProps) {
  const cli = useCli();
  const [log] = useState(current); // its version makes the node refuse to overwrite another change
  const old = log.config?.compaction;
  const before: Form = {
    "tombstone-age": durationText(old?.tombstoneAgeMicros ?? "0"),
    "compact-dirty-ratio": old?.dirtyRatio ? String(old.dirtyRatio) : "",
    "compact-min-lag": durationText(old?.minLagMicros ?? "0"),
    "compact-max-lag": durationText(old?.maxLagMicros ?? "0"),
  };
  const [enabled, setEnabled] = useState(old?.enabled ?? false);
  const [form, setForm] = useState(before);
  const bind = (key: keyof Form) => ({ value: form[key], onInput: (value: string) => setForm({ ...form, [key]: value }) });
  const flags: Flags = { [enabled ? "compact" : "compact=false"]: true };
  for (const key of Object.keys(form) as (keyof Form)[]) {
    flags[key] = enabled && form[key] !== before[key] && (form[key].replaceAll(" ", "") || defaults[key]);
  }
  const begins = enabled && !old?.enabled;
  // The node knows whether these keep less than before.
  const mayRelease = begins || flags["tombstone-age"] || flags["compact-min-lag"];
  const config = () => ({ ...parseForm(formOf(log.config)), compaction: parse(enabled, enabled ? form : before) });
  const change = mayRelease ? unlessInvalid(() => configuration(log, config())) : undefined;
  const { question, danger, blocked, preview } = useSettingsQuestion({ noun: "log", name: log.name }, change);

  async function submit() {
    await (change ? preview.confirm() : confirmChange(configuration(log, config())));
    reload();
  }
  return (
    <Dialog
      title={`Compaction of ${log.name}`}
      verb="Save"
      danger={danger}
      disabled={blocked}
      preview={preview}
      command={cli("log set", [log.name], flags)}
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="Compact by key"
        value={enabled ? "on" : "off"}
        onInput={(value) => setEnabled(value === "on")}
        options={["off", "on"]}
      />
      {enabled && (
        <div class="field-pair">
          <Field
            label="Dirty ratio"
            {...bind("compact-dirty-ratio")}
            placeholder="0.5"
            hint="Clean once this share is uncleaned"
          />
          <Field
            label="Tombstone age"
            {...bind("tombstone-age")}
            placeholder="1d"
            hint="Kept this long after its first cleaning"
          />
          <Field label="Minimum lag" {...bind("compact-min-lag")} placeholder="none" hint="Clean no younger entry" />
          <Field label="Maximum lag" {...bind("compact-max-lag")} placeholder="no limit" hint="Clean once an entry is this old" />
        </div>
      )}
      {question}
    </Dialog>
  );
}
