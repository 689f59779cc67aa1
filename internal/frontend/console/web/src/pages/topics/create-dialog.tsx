import { useState } from "preact/hooks";
import { createTopic, type Setting } from "../../api/topics";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import { EncryptionField } from "../log/config-fields";
import { changesOf, changesSoFar, flagsOf, formOf, logNameOf, parsePartitions } from "../topic/form";
import { SettingFields } from "../topic/setting-fields";

const defaults = formOf([]);

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const [partitions, setPartitions] = useState("1");
  const [form, setForm] = useState(defaults);
  const [encrypt, setEncrypt] = useState(false);
  const name = logNameOf(typed.trim());
  const complete = (settings: Setting[]) => (encrypt ? [...settings, { name: "wpd.encrypt", value: "true" }] : settings);

  async function submit() {
    await createTopic(name, parsePartitions(partitions), complete(changesOf(defaults, form)));
    navigate(href("topic", { name }));
  }
  const { config } = flagsOf(complete(changesSoFar(defaults, form)));
  return (
    <Dialog
      title="Create topic"
      verb="Create"
      command={cli("topic create", [name || "TOPIC"], { partitions, config })}
      submit={submit}
      onClose={onClose}
    >
      <div class="field-pair">
        <Field label="Name" value={typed} onInput={setTyped} required placeholder="clicks" hint="Letters, digits and . _ - /" />
        <Field label="Partitions" value={partitions} onInput={setPartitions} required hint="More can be added later" />
      </div>
      <SettingFields form={form} onChange={setForm} />
      <EncryptionField value={encrypt} onChange={setEncrypt} />
    </Dialog>
  );
}
