import { useCallback } from "preact/hooks";
import { listCursors, listMax, listProducers, producerDeletion, type Producer } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Lag } from "../../components/lag";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Table } from "../../components/table";
import { usePreview } from "../../hooks/use-preview";
import { useQuery } from "../../hooks/use-query";
import { lagHint } from "../../lib/counts";
import { count, moment } from "../../lib/format";
import { useCli } from "../../session";
import { LsnLink } from "./lsn-link";
import type { LogDialogProps, LogView } from "./view";

export function ClientsTab(view: LogView) {
  return (
    <>
      {view.can("read") && <Cursors {...view} />}
      <Producers {...view} />
    </>
  );
}

function cutNote(rows?: unknown[]) {
  return rows?.length === listMax && <small>The first {count(listMax)}. The command below lists all.</small>;
}

function Cursors(view: LogView) {
  const { id, name } = view.log;
  const cli = useCli();
  const query = useQuery(useCallback((signal) => listCursors(id, signal), [id]));
  return (
    <Card title="Cursors" actions={cutNote(query.data)} command={cli("cursor list", [name])}>
      <Loaded query={query}>
        {(cursors) =>
          cursors.length === 0 ? (
            <Empty title="No cursors">A consumer keeps its position here with wpd read --cursor NAME.</Empty>
          ) : (
            <Table
              label="Cursors"
              rows={cursors}
              rowKey={(c) => c.name}
              columns={[
                { title: "Name", cell: (c) => <strong>{c.name}</strong> },
                { title: "Next LSN", right: true, cell: (c) => <LsnLink {...view} lsn={c.nextLsn} /> },
                { title: "Lag", hint: lagHint, right: true, cell: (c) => <Lag cursor={c} /> },
                { title: "Holds entries", right: true, cell: (c) => (c.hold ? "yes" : "no") },
                { title: "Last moved", right: true, cell: (c) => moment(c.updatedMicros) },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

function Producers(view: LogView) {
  const { id, name } = view.log;
  const cli = useCli();
  const query = useQuery(useCallback((signal) => listProducers(id, signal), [id]));
  const remove = (p: Producer) => (
    <DialogButton class="small" label="Delete" name={`Delete producer ${p.name}`}>
      {(close) => <DeleteProducerDialog {...view} name={p.name} reload={query.reload} onClose={close} />}
    </DialogButton>
  );
  return (
    <Card title="Producers" actions={cutNote(query.data)} command={cli("log producers", [name])}>
      <Loaded query={query}>
        {(producers) =>
          producers.length === 0 ? (
            <Empty title="No named producers">With wpd append --producer NAME, an import can resume after a crash.</Empty>
          ) : (
            <Table
              label="Producers"
              rows={producers}
              rowKey={(p) => p.name}
              columns={[
                { title: "Name", cell: (p) => <strong class="wrap">{p.name}</strong> },
                { title: "Last LSN", right: true, cell: (p) => <LsnLink {...view} lsn={p.lastLsn} /> },
                { title: "Last sequence", right: true, cell: (p) => p.lastSequence },
                { title: "Epoch", right: true, cell: (p) => p.epoch },
                { title: "Last append", right: true, cell: (p) => moment(p.timeMicros) },
                view.can("append") && { title: "Actions", right: true, cell: remove },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

function DeleteProducerDialog({ log, name, reload, onClose }: LogDialogProps & { name: string }) {
  const cli = useCli();
  const preview = usePreview(producerDeletion(log.id, name));
  const submit = () => preview.confirm().then(reload);
  return (
    <Dialog
      title={`Delete producer ${name} of ${log.name}?`}
      verb="Delete"
      danger
      preview={preview}
      command={cli("log delete-producer", [log.name, name])}
      submit={submit}
      onClose={onClose}
    >
      {preview.view && (
        <p>
          It has epoch {preview.view.epoch}. Last append: {moment(preview.view.timeMicros)}.
        </p>
      )}
      <p>Its entries stay. A writer that still uses it fails, and a later one of that name starts again at sequence 1.</p>
    </Dialog>
  );
}
