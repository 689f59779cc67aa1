import { useId } from "preact/hooks";

interface Props {
  label: string;
  value: string;
  onInput: (value: string) => void;
  hint?: string;
  placeholder?: string;
  required?: boolean;
  /** The default is one line of text. */
  type?: "password" | "search" | "lines";
  /** Makes the field a choice of these values. */
  options?: string[];
}

/** Preact's types take an input's type only as a single literal, because its role depends on it. */
const inputTypes = { text: { type: "text" }, password: { type: "password" }, search: { type: "search" } } as const;

export function Field({ label, hint, type, options, onInput, ...rest }: Props) {
  const id = useId();
  const control = {
    ...rest,
    id,
    spellcheck: false,
    autocomplete: "off",
    "aria-describedby": hint && `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => onInput(event.currentTarget.value),
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {options ? (
        <select {...control}>
          {options.map((option) => (
            <option key={option}>{option}</option>
          ))}
        </select>
      ) : type === "lines" ? (
        <textarea {...control} rows={4} />
      ) : (
        <input {...control} {...inputTypes[type ?? "text"]} autocapitalize="off" />
      )}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
