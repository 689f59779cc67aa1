import { useRef, useState } from "preact/hooks";
import { forkTopic } from "../../api/topics";
import { Dialog } from "../../components/dialog";
import { Field } from "../../components/field";
import { Notice } from "../../components/states";
import { visible } from "../../lib/bytes";
import { parseTime, withZone } from "../../lib/position";
import { href, navigate } from "../../lib/route";
import { useCli } from "../../session";
import { linesOf, logNameOf, parsePairs } from "./form";
import type { TopicDialogProps } from "./view";

export function ForkDialog({ topic, onClose }: TopicDialogProps) {
  const cli = useCli();
  const [typed, setTyped] = useState("");
  const [at, setAt] = useState("");
  const [groups, setGroups] = useState("");
  const warnings = useRef<string[]>([]);
  const [warned, setWarned] = useState(false);
  const name = logNameOf(typed.trim());
  const open = () => navigate(href("topic", { name }));

  async function submit() {
    const fork = await forkTopic(topic, {
      name,
      atMicros: at.trim() ? parseTime("At", at.trim(), "") : undefined,
      groups: parsePairs("Groups to copy", "OLD=NEW", groups).map(([from, to]) => ({ from, to })),
    });
    warnings.current = fork.warnings;
    if (fork.warnings.length === 0) open();
  }
  if (warned) {
    return (
      <Dialog
        key="warnings"
        title={`Created ${name}`}
        verb="Open it"
        dismiss="Close"
        command={cli("topic show", [name])}
        submit={() => Promise.resolve().then(open)}
        onClose={onClose}
      >
        {warnings.current.map((warning) => (
          <Notice key={warning} tone="warn">
            {visible(warning)}
          </Notice>
        ))}
      </Dialog>
    );
  }
  return (
    <Dialog
      title={`Fork ${topic.name}`}
      verb="Fork"
      command={cli("topic fork", [topic.name, name || "NEW"], { at: withZone(at.trim()), group: linesOf(groups) })}
      submit={submit}
      onClose={() => (warnings.current.length > 0 ? setWarned(true) : onClose())}
    >
      <p>The new topic has the same partitions and offsets, and shares the records without copying them.</p>
      <div class="field-pair">
        <Field label="Name" value={typed} onInput={setTyped} required hint="Of the new topic" />
        <Field label="At" value={at} onInput={setAt} placeholder="now" hint="For example 2026-01-31 15:04 or -5m" />
      </div>
      <Field
        label="Groups to copy"
        type="lines"
        value={groups}
        onInput={setGroups}
        hint="One OLD=NEW to a line. The group NEW gets OLD's offsets in the new topic"
      />
    </Dialog>
  );
}
