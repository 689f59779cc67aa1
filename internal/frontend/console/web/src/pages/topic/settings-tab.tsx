import { useState } from "preact/hooks";
import { confirmChange } from "../../api/preview";
import { describeSettings, topicConfiguration, type SettingInfo } from "../../api/topics";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Badge, Card } from "../../components/layout";
import { useSettingsQuestion } from "../../components/preview";
import { Loaded, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { visible } from "../../lib/bytes";
import { useCli } from "../../session";
import { changesOf, changesSoFar, flagsOf, formOf, hasField, removesRecords, spellOut, withUnit } from "./form";
import { SettingFields } from "./setting-fields";
import type { TopicDialogProps, TopicView } from "./view";

export function SettingsTab(view: TopicView) {
  const { topic, can } = view;
  const cli = useCli();
  const query = useQuery(describeSettings, 600_000);
  const [all, setAll] = useState(false);
  const given = new Map(topic.settings.map(({ name, value }) => [name, value]));
  function sourceOf({ name }: SettingInfo) {
    const setting = topic.settings.find((other) => other.name === name);
    if (setting && !setting.inherited) return <Badge tone="accent">set</Badge>;
    return <span class="muted">{setting ? "cluster's default" : "default"}</span>;
  }
  function valueOf({ name, default: standard }: SettingInfo) {
    const value = given.get(name) ?? standard;
    const readable = withUnit(name, value);
    return (
      <>
        {visible(value) || "–"}
        {readable && !readable.startsWith(value) && <span class="muted"> ({readable})</span>}
      </>
    );
  }
  const actions = (
    <>
      <button type="button" class="small" aria-pressed={all} onClick={() => setAll(!all)}>
        All settings
      </button>
      {can("admin") && (
        <DialogButton class="small" label="Edit" name="Edit settings">
          {(close) => <SettingsDialog {...view} known={query.data ?? []} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <Card title="Settings" actions={actions} command={cli("topic show", [topic.name], { all })}>
      {given.get("cleanup.policy")?.includes("compact") && !topic.config?.compaction?.enabled && (
        <Notice tone="warn">
          This topic got the policy compact below feature level 5, and keeps all records. To clean it, run{" "}
          <code>{cli("topic set", [topic.name], { compact: true })}</code>.
        </Notice>
      )}
      <Loaded query={query}>
        {(settings) => (
          <Table
            label="Settings"
            rows={settings.filter(({ name, unlisted }) => given.has(name) || hasField(name) || (all && !unlisted))}
            rowKey={({ name }) => name}
            columns={[
              { title: "Name", cell: ({ name }) => <code>{name}</code> },
              { title: "Value", cell: valueOf },
              { title: "Source", cell: sourceOf },
              { title: "Meaning", cell: ({ help }) => <span class="wrap muted">{help}</span> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function SettingsDialog({ topic: current, reload, onClose, known }: TopicDialogProps & { known: SettingInfo[] }) {
  const cli = useCli();
  const [topic] = useState(current); // its version makes the node refuse to overwrite another user's change
  const before = formOf(topic.settings);
  const [form, setForm] = useState(before);
  const inherited = topic.settings.filter((setting) => setting.inherited);
  const changes = spellOut(changesSoFar(before, form), inherited, known);
  const change = removesRecords(changes) ? topicConfiguration(topic, changes) : undefined;
  const { question, danger, blocked, preview } = useSettingsQuestion({ noun: "topic", name: topic.name }, change);

  async function submit() {
    const settings = spellOut(changesOf(before, form), inherited, known); // it throws what is wrong
    await (change ? preview.confirm() : confirmChange(topicConfiguration(topic, settings)));
    reload();
  }
  return (
    <Dialog
      title={`Settings of ${topic.name}`}
      verb="Save"
      danger={danger}
      disabled={blocked}
      preview={preview}
      command={cli("topic set", [topic.name], flagsOf(changes))}
      submit={submit}
      onClose={onClose}
    >
      <SettingFields form={form} onChange={setForm} />
      {question}
    </Dialog>
  );
}
