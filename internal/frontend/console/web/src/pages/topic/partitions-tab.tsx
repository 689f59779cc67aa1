import { useState } from "preact/hooks";
import { entryCount } from "../../api/logs";
import { offsetAt, topicGrowth } from "../../api/topics";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Field } from "../../components/field";
import { Badge, Card } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Notice } from "../../components/states";
import { Table } from "../../components/table";
import { usePreview } from "../../hooks/use-preview";
import { countHint } from "../../lib/counts";
import { count, size } from "../../lib/format";
import { href, logHref, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { parsePartitions, partitionsMax } from "./form";
import type { TopicDialogProps, TopicView } from "./view";

export function PartitionsTab({ view, params }: { view: TopicView; params: Params }) {
  const { topic, partitions, can } = view;
  const cli = useCli();
  const first = offsetOf(params);
  const rows = partitions.slice(first, first + pageSize).map((row, i) => ({ ...row, partition: String(first + i) }));
  const grow = can("admin") && topic.partitions < partitionsMax && (
    <DialogButton class="small" label="Add partitions">
      {(close) => <GrowDialog {...view} onClose={close} />}
    </DialogButton>
  );
  return (
    <Card title="Partitions" actions={grow} command={cli("topic show", [topic.name])}>
      <Table
        label="Partitions"
        rows={rows}
        rowKey={(row) => row.log}
        columns={[
          {
            title: "Partition",
            cell: ({ partition }) =>
              can("read") ? <a href={href("topic", { name: topic.name, partition })}>{partition}</a> : partition,
          },
          { title: "First offset", right: true, cell: (row) => offsetAt(row.firstLsn) },
          { title: "End offset", right: true, cell: (row) => offsetAt(row.tailLsn) },
          { title: "Records", hint: countHint, right: true, cell: (row) => count(entryCount(row)) },
          { title: view.topic.forkOf ? "Own size" : "Size", right: true, cell: (row) => size(row.bytes) },
          { title: "Writer", cell: (row) => row.writer || "–" },
          {
            title: "Log",
            cell: ({ log, lowestHold }) => (
              <>
                <a href={logHref(log)}>{log}</a>
                {lowestHold && <Badge>held</Badge>}
              </>
            ),
          },
        ]}
      />
      <Pager route="topic" params={params} noun="partition" shown={rows.length} total={partitions.length} />
    </Card>
  );
}

function GrowDialog({ topic, reload, onClose }: TopicDialogProps) {
  const cli = useCli();
  const [partitions, setPartitions] = useState(String(topic.partitions + 1));
  const preview = usePreview(topicGrowth(topic.name));
  const shown = preview.view ?? topic;
  const replaced = shown.id !== topic.id;
  async function submit() {
    await preview.confirm({ partitions: parsePartitions(partitions, shown.partitions + 1) });
    reload();
  }
  return (
    <Dialog
      title={`Add partitions to ${topic.name}`}
      verb="Add"
      preview={preview}
      disabled={replaced}
      command={cli("topic set", [topic.name], { partitions })}
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="Partitions in all"
        value={partitions}
        onInput={setPartitions}
        required
        hint={`It has ${shown.partitions} now`}
      />
      {replaced && <Notice tone="warn">This topic was deleted, and another has its name.</Notice>}
      <Notice tone="warn">
        Partitions cannot be removed. Producers will send many keys to another partition than before, so consumers may get the
        records of such a key out of order.
      </Notice>
    </Dialog>
  );
}
