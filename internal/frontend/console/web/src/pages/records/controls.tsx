import { useLayoutEffect, useState } from "preact/hooks";
import { Field } from "../../components/field";
import type { Params } from "../../lib/route";
import { Apply, startOf, ViewButtons, type ViewProps } from "../entries/controls";
import type { Selection } from "./selection";

export function Controls({ selection, go, ...view }: ViewProps & { selection: Selection; go: (params: Params) => void }) {
  const [form, setForm] = useState(selection);
  useLayoutEffect(() => setForm(selection), [selection]);
  const bind = (name: Exclude<keyof Selection, "live">) => ({
    value: form[name],
    onInput: (value: string) => setForm({ ...form, [name]: value }),
  });

  const filters = { partition: form.partition.trim(), key: form.key, where: form.where.trim() };
  const from = startOf(form.from);
  const filtersDiffer = (["partition", "key", "where"] as const).some((name) => filters[name] !== selection[name]);

  function onSubmit(event: Event) {
    event.preventDefault();
    go({ ...filters, from, live: selection.live && !from ? "1" : "" });
  }
  return (
    <form class="toolbar entry-controls record-controls" aria-label="Select records" onSubmit={onSubmit}>
      <Field label="Partition" {...bind("partition")} placeholder="all" />
      <Field label="From" {...bind("from")} placeholder="Time, -5m or offset" />
      <Field label="Key" {...bind("key")} placeholder="The whole key" />
      <Field label="Filter" {...bind("where")} placeholder="A word, or json.status >= 500" />
      <Apply pending={filtersDiffer || from !== startOf(selection.from)} />
      <ViewButtons {...view} live={selection.live} filters={filters} />
    </form>
  );
}
