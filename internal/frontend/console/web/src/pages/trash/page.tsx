import { useState } from "preact/hooks";
import { hasLimitedToken } from "../../api/identity";
import { getTrash, type Restored, type TrashItem } from "../../api/trash";
import { Command } from "../../components/command";
import { DialogButton } from "../../components/dialog-host";
import { Badge, PageHeader } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Search } from "../../components/search";
import { Empty, Loaded, Notice } from "../../components/states";
import type { Column } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { count, durationInWords, moment, plural } from "../../lib/format";
import { href, searchOf, type Params } from "../../lib/route";
import { useCli, useIdentity } from "../../session";
import { logNameOf } from "../topic/form";
import { PurgeDialog, RestoreDialog } from "./item-dialogs";
import { limitsText } from "./text";
import { WindowDialog } from "./window-dialog";

function nameCell({ name, restoredAs }: TrashItem) {
  return (
    <>
      <strong class="wrap name">{name}</strong>
      {restoredAs && <small class="wrap">Its restore as {restoredAs} has not finished. Restore it again.</small>}
    </>
  );
}

const columns: Column<TrashItem>[] = [
  { title: "Name", cell: nameCell },
  { title: "Partitions", right: true, cell: (item) => count(item.partitions) },
  { title: "Reason", cell: (item) => <Badge>{item.reason}</Badge> },
  { title: "Time", cell: (item) => moment(item.timeMicros) },
  { title: "By", cell: (item) => item.by },
  { title: "Expires", cell: (item) => (Number(item.expiresMicros) < Date.now() * 1000 ? "expired" : moment(item.expiresMicros)) },
  { title: "Earlier limits", cell: limitsText },
];

export function TrashPage({ params }: { params: Params }) {
  const identity = useIdentity();
  const cli = useCli();
  const query = useQuery(getTrash, 5000);
  const trash = query.data;
  const [restored, setRestored] = useState<Restored>();

  const q = searchOf(params).toLowerCase();
  const matches = ({ name }: TrashItem) => [q, logNameOf(q)].some((part) => name.toLowerCase().includes(part));
  const rows = trash?.items.filter(matches) ?? [];

  function onRestored(outcome: Restored) {
    setRestored(outcome);
    query.reload();
  }
  const actions = (item: TrashItem) => (
    <>
      {item.mayRestore && identity.create && (
        <DialogButton class="small" label="Restore" name={`Restore ${item.name}`}>
          {(close) => <RestoreDialog item={item} onRestored={onRestored} onClose={close} />}
        </DialogButton>
      )}{" "}
      {item.mayPurge && (
        <DialogButton class="small" label="Purge" name={`Purge ${item.name}`}>
          {(close) => <PurgeDialog item={item} reload={query.reload} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  const setWindow = identity.admin && trash && (
    <DialogButton label="Set window">
      {(close) => <WindowDialog trash={trash} reload={query.reload} onClose={close} />}
    </DialogButton>
  );
  const off = trash?.windowMicros === "0";
  return (
    <>
      <PageHeader title="Trash" actions={setWindow}>
        Logs and topics as they were before a deletion, a trim or a change of retention or compaction.
        {trash && !off && ` Each stays for ${durationInWords(trash.windowMicros)}.`}
      </PageHeader>
      {off && (
        <Notice tone="warn">
          The trash is off, so a deletion is final. {identity.admin ? "Set a window to turn it on." : "An admin can turn it on."}
        </Notice>
      )}
      {restored && <Outcome restored={restored} />}
      <div class="card">
        <div class="toolbar" role="search">
          <Search label="Search the trash" route="trash" params={params} />
        </div>
        <Loaded query={query}>
          {() =>
            rows.length === 0 ? (
              <Empty title={q ? "No item matches" : "The trash is empty"}>
                {hasLimitedToken(identity) && "Only names that your token has a permission on are listed."}
              </Empty>
            ) : (
              <PagedTable
                label="Trash"
                route="trash"
                params={params}
                noun="item"
                rows={rows}
                rowKey={(item) => item.id}
                columns={[...columns, { title: "Actions", right: true, cell: actions }]}
              />
            )
          }
        </Loaded>
        <Command text={cli("trash list")} />
      </div>
    </>
  );
}

/** What the last restore did, with its warnings. */
function Outcome({ restored: { name, tailLsns, groups, cursors, warnings } }: { restored: Restored }) {
  return (
    <div role="status" aria-label="Last restore">
      <p>
        Restored <a href={href(tailLsns.length > 1 ? "topic" : "log", { name })}>{name}</a>, with the positions of{" "}
        {plural(groups, "group")} and {plural(cursors, "cursor")}.
      </p>
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
    </div>
  );
}
