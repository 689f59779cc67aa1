import { useState } from "preact/hooks";
import { releaseHold, setHold, type Hold } from "../../api/logs";
import { Dialog, DialogButton } from "../../components/dialog";
import { Field } from "../../components/field";
import { Card } from "../../components/layout";
import { Empty } from "../../components/states";
import { Table } from "../../components/table";
import { parseLsn } from "../../lib/units";
import { useCli } from "../../session";
import { LsnLink } from "./lsn-link";
import type { LogDialogProps, LogView } from "./view";

/** The node moves and releases these holds itself. */
const cursorHoldPrefix = "wpd.cursors/";

export function Holds(view: LogView) {
  const { log, can } = view;
  const add = can("trim") && (
    <DialogButton class="small" label="Add hold">
      {(close) => <HoldDialog {...view} onClose={close} />}
    </DialogButton>
  );
  const release = (hold: Hold) =>
    hold.name.startsWith(cursorHoldPrefix) ? (
      <span class="muted">follows the cursors</span>
    ) : (
      <DialogButton class="small" label="Release" name={`Release ${hold.name}`}>
        {(close) => <ReleaseDialog {...view} hold={hold} onClose={close} />}
      </DialogButton>
    );
  return (
    <Card title="Holds" actions={add}>
      {log.holds.length === 0 ? (
        <Empty title="No holds">A hold keeps entries from being trimmed, and the log from being deleted.</Empty>
      ) : (
        <Table
          label="Holds"
          rows={log.holds}
          rowKey={(hold) => hold.name}
          columns={[
            { title: "Name", cell: (hold) => <strong>{hold.name}</strong> },
            { title: "From LSN", cell: (hold) => <LsnLink {...view} lsn={hold.fromLsn} /> },
            can("trim") && { title: "Actions", right: true, cell: release },
          ]}
        />
      )}
    </Card>
  );
}

function HoldDialog({ log, reload, onClose }: LogDialogProps) {
  const cli = useCli();
  const [name, setName] = useState("");
  const [from, setFrom] = useState("");

  async function submit() {
    await setHold(log.id, name, from ? parseLsn("From LSN", from) : undefined);
    reload();
  }
  return (
    <Dialog
      title={`Add a hold to ${log.name}`}
      verb="Add"
      command={cli("log hold", [log.name, name || "NAME"], { from })}
      submit={submit}
      onClose={onClose}
    >
      <Field label="Name" value={name} onInput={setName} required hint="An existing hold of this name is moved" />
      <Field label="From LSN" value={from} onInput={setFrom} placeholder={log.firstLsn} hint="The first LSN to keep" />
    </Dialog>
  );
}

function ReleaseDialog({ log, hold, reload, onClose }: LogDialogProps & { hold: Hold }) {
  const cli = useCli();
  const submit = () => releaseHold(log.id, hold.name).then(reload);
  return (
    <Dialog
      title={`Release ${hold.name} on ${log.name}?`}
      verb="Release"
      danger
      command={cli("log release", [log.name, hold.name])}
      submit={submit}
      onClose={onClose}
    >
      <p>Retention may then trim the entries from LSN {hold.fromLsn} on, unless something else holds them.</p>
    </Dialog>
  );
}
