import { useState } from "preact/hooks";
import { entryCount } from "../../api/logs";
import { growTopic, offsetAt } from "../../api/topics";
import { Dialog, DialogButton } from "../../components/dialog";
import { Field } from "../../components/field";
import { Badge, Card } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Notice } from "../../components/states";
import { Table } from "../../components/table";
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
          { title: "Size", right: true, cell: (row) => size(row.bytes) },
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
  async function submit() {
    await growTopic(topic, parsePartitions(partitions, topic.partitions + 1));
    reload();
  }
  return (
    <Dialog
      title={`Add partitions to ${topic.name}`}
      verb="Add"
      command={cli("topic set", [topic.name], { partitions })}
      submit={submit}
      onClose={onClose}
    >
      <Field
        label="Partitions in all"
        value={partitions}
        onInput={setPartitions}
        required
        hint={`It has ${topic.partitions} now`}
      />
      <Notice tone="warn">
        Partitions cannot be removed. Producers will send many keys to another partition than before, so consumers may get the
        records of such a key out of order.
      </Notice>
    </Dialog>
  );
}
