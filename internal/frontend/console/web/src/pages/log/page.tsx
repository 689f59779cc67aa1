import { useCallback, useState } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { whoAmI } from "../../api/identity";
import { entryCount, getLog, isRestored, storedBytes, usesJournal } from "../../api/logs";
import { DialogButton } from "../../components/dialog-host";
import { PageHeader } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { Tabs } from "../../components/tabs";
import { useQuery } from "../../hooks/use-query";
import { useReplacedNotice } from "../../hooks/use-replaced";
import { countHint } from "../../lib/counts";
import { plural, size } from "../../lib/format";
import { href, logHref, navigate, type Params } from "../../lib/route";
import { useIdentity } from "../../session";
import { EntriesTab } from "../entries/tab";
import { AppendDialog } from "./append-dialog";
import { ClientsTab } from "./clients-tab";
import { uncleanedShare } from "./compaction";
import { expiryText } from "./config";
import { DeleteDialog } from "./delete-dialog";
import { ForkDialog } from "./fork-dialog";
import { SettingsTab } from "./settings-tab";
import { StorageTab } from "./storage-tab";
import { TrimDialog } from "./trim-dialog";
import type { LogView } from "./view";

export function LogPage({ name, params }: { name: string; params: Params }) {
  const query = useQuery(
    useCallback(
      async (signal: AbortSignal) => {
        const { can } = await whoAmI({ signal }, name);
        return { log: await getLog({ name }, signal), permissions: can };
      },
      [name],
    ),
  );
  const replaced = useReplacedNotice("log", query.data?.log.id);
  const gone = hasReason(query.error, "NOT_FOUND", "DELETED");
  if (gone || !query.data) {
    return (
      <>
        <PageHeader title={name} />
        {gone ? (
          <div class="card">
            <Empty title="There is no log of this name">
              It may have been deleted: <a href={href("trash", { q: name.split("~")[0] })}>look in the trash</a>.{" "}
              <a href={href("logs")}>Go to the logs</a>
            </Empty>
          </div>
        ) : (
          <Loaded query={query}>{() => null}</Loaded>
        )}
      </>
    );
  }
  return (
    <Loaded query={query}>
      {({ log, permissions }) => (
        <>
          {replaced}
          <OneLog key={log.id} view={{ log, can: (p) => permissions.includes(p), reload: query.reload }} params={params} />
        </>
      )}
    </Loaded>
  );
}

function OneLog({ view, params }: { view: LogView; params: Params }) {
  const { log, can } = view;
  const identity = useIdentity();
  const titles = [
    ...(can("read") ? ["Entries"] : []),
    ...(can("read") || can("append") ? ["Clients"] : []),
    "Storage",
    "Settings",
  ];
  const ids = titles.map((title) => title.toLowerCase());
  const tab = ids.find((id) => id === params.tab) ?? ids[0] ?? "";

  // After an append or a trim, the entries are read again, at the end of the log.
  const [changes, setChanges] = useState(0);
  function entriesChanged() {
    view.reload();
    if (params.live) return;
    setChanges((n) => n + 1);
    if (tab === "entries") navigate(logHref(log.name, { where: params.where, format: params.format }));
  }

  const actions = (
    <>
      {can("append") && !log.closed && !log.importing && (
        <DialogButton class="primary" label="Append">
          {(close) => <AppendDialog {...view} reload={entriesChanged} onClose={close} />}
        </DialogButton>
      )}
      {can("read") && identity.create && (
        <DialogButton label="Fork">{(close) => <ForkDialog {...view} onClose={close} />}</DialogButton>
      )}
      {can("trim") && (
        <DialogButton label="Trim">{(close) => <TrimDialog {...view} reload={entriesChanged} onClose={close} />}</DialogButton>
      )}
      {can("delete") && log.partitions === 0 && (
        <DialogButton class="destructive" label="Delete">
          {(close) => <DeleteDialog {...view} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={log.name} actions={actions}>
        <span title={countHint}>{plural(entryCount(log), "entry", "entries")}</span>
        <span>{size(storedBytes(log))}</span>
        <span>{log.writer ? `Written by ${log.writer}` : "No writer now"}</span>
        <span>{usesJournal(log.config) ? "Journal" : "Bucket"} durability</span>
        {log.config?.compaction?.enabled && <span>Compacted by key, {uncleanedShare(log)} uncleaned</span>}
        {log.config?.encrypt && <span>Encrypted</span>}
        {log.config?.contentType && <span>{log.config.contentType}</span>}
        {expiryText(log) && <span>Expires {expiryText(log)}</span>}
        {isRestored(log) && <span>Restored from the trash</span>}
        {log.closed && <span>Closed</span>}
        {log.importing && <span>Importing from {log.importSource}, and may be incomplete</span>}
      </PageHeader>
      <Tabs
        label="Log"
        titles={titles}
        current={tab}
        link={(id) => logHref(log.name, { ...params, tab: id === ids[0] ? "" : id })}
      />
      {log.tailUnconfirmed && (
        <Notice tone="warn">
          This log may have acknowledged entries beyond those shown, because its tail cannot be confirmed. wpd status says why.
        </Notice>
      )}
      {log.fallback && (
        <Notice tone="warn">
          This log uses journals, but is acknowledged from the bucket for now. wpd status at its writer says why.
        </Notice>
      )}
      {tab === "entries" && <EntriesTab log={log} params={params} changes={changes} />}
      {tab === "clients" && <ClientsTab {...view} />}
      {tab === "storage" && <StorageTab {...view} />}
      {tab === "settings" && <SettingsTab {...view} />}
    </>
  );
}
