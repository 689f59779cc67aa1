import { useState } from "preact/hooks";
import { applyReset, previewReset, type GroupDetails, type OffsetChange } from "../../api/groups";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { Table } from "../../components/table";
import { useAction } from "../../hooks/use-action";
import { count, plural } from "../../lib/format";
import { withZone } from "../../lib/position";
import { useCli } from "../../session";
import { groupTitle, parseRanges, parseTarget } from "./model";

const allTopics = "all topics"; // no topic has a space in its name

export function HasMembers({ group: { members } }: { group: GroupDetails }) {
  return members.length > 0 ? (
    <Notice tone="warn">The group has {plural(members.length, "member")}. Stop its consumers first.</Notice>
  ) : null;
}

interface Props {
  group: GroupDetails;
  topic?: string;
  reload: () => void;
  onClose: () => void;
}

export function ResetDialog({ group, topic = allTopics, reload, onClose }: Props) {
  const cli = useCli();
  const [form, setForm] = useState({ topic, partitions: "", to: "" });
  const bind = (key: keyof typeof form) => ({ value: form[key], onInput: (value: string) => setForm({ ...form, [key]: value }) });
  const names = group.topics.map((t) => t.name);
  const topics = form.topic === allTopics ? names : [form.topic];
  const active = group.members.length > 0;

  // A preview counts only for the form that it was made from.
  const [preview, setPreview] = useState<{ form: typeof form; changes: OffsetChange[] }>();
  const changes = preview?.form === form ? preview.changes : undefined;
  const previewing = useAction();
  const look = () =>
    previewing.run(async () => {
      setPreview(undefined);
      const asked = topics.map((topic) => ({ topic, partitions: parseRanges(form.partitions) }));
      setPreview({ form, changes: await previewReset(group.name, asked, parseTarget(form.to.trim())) });
    });
  const flags = {
    to: withZone(form.to.trim()) || "POSITION",
    topic: topics.map((name) => name + partitionsSuffix(form.partitions)),
  };
  return (
    <Dialog
      title={`Reset the offsets of ${groupTitle(group.name)}`}
      verb="Reset"
      danger
      disabled={!changes || active}
      command={cli("group reset", [group.name], flags)}
      submit={() => applyReset(group.name, changes ?? []).then(reload)}
      onClose={onClose}
    >
      <HasMembers group={group} />
      <div class="field-pair">
        <Field label="Topic" {...bind("topic")} options={[allTopics, ...names]} />
        <Field label="Partitions" {...bind("partitions")} placeholder="all, or for example 0-3, 7" />
      </div>
      <Field
        label="To"
        {...bind("to")}
        required
        hint="earliest, latest, an offset, or an append time such as 2026-01-31 15:04 or -5m"
      />
      <div>
        <button
          type="button"
          class={changes ? undefined : "primary"}
          disabled={active}
          aria-busy={previewing.busy}
          onClick={look}
        >
          {previewing.busy && <span class="spinner" />}
          Preview
        </button>
      </div>
      {previewing.error && <Notice tone="bad">{previewing.error.message}</Notice>}
      {changes && <Preview changes={changes} />}
    </Dialog>
  );
}

function partitionsSuffix(text: string): string {
  try {
    return text.trim() && `:${parseRanges(text).join()}`;
  } catch {
    return `:${text}`; // the preview reports what is wrong
  }
}

function Preview({ changes }: { changes: OffsetChange[] }) {
  const step = (c: OffsetChange) => BigInt(c.to) - BigInt(c.from ?? c.to);
  const total = (sign: bigint) => changes.reduce((sum, c) => (step(c) * sign > 0n ? sum + step(c) * sign : sum), 0n);
  const first = changes.filter((c) => !c.from).length;
  return (
    <>
      <Table
        label="Preview"
        rows={changes}
        rowKey={(c) => c.logId}
        columns={[
          { title: "Topic", cell: (c) => c.topic },
          { title: "Partition", right: true, cell: (c) => c.partition },
          { title: "Now", right: true, cell: (c) => c.from ?? "none" },
          { title: "New", right: true, cell: (c) => <strong>{c.to}</strong> },
          { title: "Change", right: true, cell: (c) => (c.from ? (step(c) > 0n ? "+" : "") + count(step(c)) : "–") },
        ]}
      />
      <Notice tone="warn">
        Reset sets exactly these offsets, in {plural(changes.length, "partition")}. The group skips {plural(total(1n), "record")}{" "}
        and reads {count(total(-1n))} again.
        {first > 0 && ` It gets its first offset in ${plural(first, "partition")}.`}
      </Notice>
    </>
  );
}
