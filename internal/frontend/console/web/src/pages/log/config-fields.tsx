import { Field } from "../../components/field";
import type { ConfigForm } from "./config";

export function ConfigFields({ form, onChange }: { form: ConfigForm; onChange: (form: ConfigForm) => void }) {
  const bind = (key: keyof ConfigForm) => ({ value: form[key], onInput: (value: string) => onChange({ ...form, [key]: value }) });
  return (
    <div class="field-pair">
      <Field label="Retention age" {...bind("retention-age")} placeholder="no limit" hint="For example 12h or 7d" />
      <Field label="Retention size" {...bind("retention-bytes")} placeholder="no limit" hint="For example 10GiB" />
      <Field label="Durability" {...bind("durability")} options={["bucket", "journal"]} hint="What an acknowledgement rests on" />
      <Field label="Chain" {...bind("chain")} options={["shared", "dedicated"]} hint="Dedicated suits a busy log" />
      <Field label="Entry limit" {...bind("entry-bytes-max")} placeholder="1MiB" hint="At most 8MiB" />
      <Field label="Zone" {...bind("zone")} placeholder="any" hint="Preferred for the log's writer" />
      <Field label="Content type" {...bind("content-type")} placeholder="none" hint="Over HTTP, for example application/json" />
      <Field
        label="Producer expiry"
        {...bind("producer-expiry")}
        placeholder="never"
        hint="An idle named producer is then deleted"
      />
    </div>
  );
}

export function EncryptionField({ value: encrypt, onChange }: { value: boolean; onChange: (encrypt: boolean) => void }) {
  return (
    <Field
      label="Encryption"
      value={encrypt ? "on" : "default"}
      onInput={(value) => onChange(value === "on")}
      options={["default", "on"]}
      hint="Needs a key store, and cannot be changed later"
    />
  );
}
