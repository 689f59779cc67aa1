import { useState } from "preact/hooks";
import { createLog } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { logHref, navigate } from "../../lib/route";
import { useCli } from "../../session";
import { changedFlags, formOf, parseForm } from "../log/config";
import { ConfigFields, EncryptionField } from "../log/config-fields";

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  const [form, setForm] = useState(formOf());
  const [encrypt, setEncrypt] = useState(false);

  async function submit() {
    await createLog(name, { ...parseForm(form), encrypt });
    navigate(logHref(name));
  }
  return (
    <Dialog
      title="Create log"
      verb="Create"
      command={cli("log create", [name || "LOG"], { ...changedFlags(formOf(), form), encrypt })}
      submit={submit}
      onClose={onClose}
    >
      <Field label="Name" value={typed} onInput={setTyped} required placeholder="orders/eu" hint="Letters, digits and . _ - /" />
      <ConfigFields form={form} onChange={setForm} />
      <EncryptionField value={encrypt} onChange={setEncrypt} />
    </Dialog>
  );
}
