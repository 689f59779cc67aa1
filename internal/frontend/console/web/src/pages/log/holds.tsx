import { useState } from "preact/hooks";
import { holdRelease, holdSetting, type Hold } from "../../api/logs";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Field } from "../../components/field";
import { Card } from "../../components/layout";
import { Empty, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { usePreview } from "../../hooks/use-preview";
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
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  const [from, setFrom] = useState("");
  const preview = usePreview(name ? holdSetting(log.id, name) : undefined);

  async function submit() {
    if (!name) throw new Error("A hold needs a name.");
    await preview.confirm({ hold: { name, fromLsn: from ? parseLsn("From LSN", from) : undefined } });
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
      <Field label="Name" value={typed} onInput={setTyped} required hint="An existing hold of this name is moved" />
      <Field label="From LSN" value={from} onInput={setFrom} placeholder={log.firstLsn} hint="The first LSN to keep" />
      {preview.view && (
        <Notice tone="warn">
          This moves the hold {name}, which begins at LSN {preview.view.fromLsn}.
        </Notice>
      )}
    </Dialog>
  );
}

function ReleaseDialog({ log, hold, reload, onClose }: LogDialogProps & { hold: Hold }) {
  const cli = useCli();
  const preview = usePreview(holdRelease(log.id, hold.name));
  const submit = () => preview.confirm().then(reload);
  return (
    <Dialog
      title={`Release ${hold.name} on ${log.name}?`}
      verb="Release"
      preview={preview}
      danger
      command={cli("log release", [log.name, hold.name])}
      submit={submit}
      onClose={onClose}
    >
      <p>Retention may then trim the entries from LSN {(preview.view ?? hold).fromLsn} on, unless something else holds them.</p>
    </Dialog>
  );
}
