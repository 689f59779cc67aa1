import { Field } from "../../components/field";
import { fieldsOf, type Form } from "./form";

export function SettingFields({ form, onChange }: { form: Form; onChange: (form: Form) => void }) {
  const bind = (name: string) => ({ value: form[name] ?? "", onInput: (value: string) => onChange({ ...form, [name]: value }) });
  return (
    <>
      <div class="field-pair">
        {fieldsOf(form).map(({ name, label, hint, placeholder, options }) => (
          // A Kafka client may have set a value in another spelling, such as delete,compact.
          <Field
            key={name}
            {...{ label, hint, placeholder }}
            {...bind(name)}
            options={options && [...new Set([...options, form[name] ?? ""])]}
          />
        ))}
      </div>
      <Field label="Other settings" type="lines" {...bind("other")} hint="One to a line, for example max.message.bytes=2097152" />
    </>
  );
}
