import { useState } from "preact/hooks";
import { describeSettings, topicCreation, type Setting } from "../../api/topics";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { usePreview } from "../../hooks/use-preview";
import { useQuery } from "../../hooks/use-query";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import { EncryptionField } from "../log/config-fields";
import { changesOf, changesSoFar, flagsOf, formOf, logNameOf, parsePartitions, spellOut, type Form } from "../topic/form";
import { SettingFields } from "../topic/setting-fields";

const numPartitions = "num.partitions";

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const preview = usePreview(topicCreation);
  // A field shows the cluster's default until the user changes it.
  const ofCluster = preview.view?.defaults ?? [];
  const defaults = formOf(ofCluster.filter(({ name }) => name !== numPartitions));
  const [typedPartitions, setPartitions] = useState<string>();
  const partitions = typedPartitions ?? ofCluster.find(({ name }) => name === numPartitions)?.value ?? "1";
  const [edits, setEdits] = useState<Form>({});
  const form = { ...defaults, ...edits };
  function setForm(next: Form) {
    setEdits({ ...edits, ...Object.fromEntries(Object.entries(next).filter(([name, value]) => value !== form[name])) });
  }
  const [encrypt, setEncrypt] = useState(false);
  const name = logNameOf(typed.trim());
  const known = useQuery(describeSettings, 600_000).data ?? [];
  function complete(changes: Setting[]) {
    const settings = spellOut(changes, ofCluster, known);
    return encrypt ? [...settings, { name: "wpd.encrypt", value: "true" }] : settings;
  }

  async function submit() {
    await preview.confirm({ name, partitions: parsePartitions(partitions), settings: complete(changesOf(defaults, form)) });
    navigate(href("topic", { name }));
  }
  const { config } = flagsOf(complete(changesSoFar(defaults, form)));
  return (
    <Dialog
      title="Create topic"
      verb="Create"
      preview={preview}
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
