import { useCallback, useEffect, useState } from "preact/hooks";
import { entryCount, searchLogs, usesJournal, type FoundLog, type Log } from "../../api/logs";
import { Command } from "../../components/command";
import { DialogButton } from "../../components/dialog";
import { Field } from "../../components/field";
import { Icon } from "../../components/icon";
import { Badge, PageHeader } from "../../components/layout";
import { PageButton } from "../../components/page-button";
import { Empty, Loaded } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { count, moment, plural, size } from "../../lib/format";
import { href, logHref, navigate, type Params } from "../../lib/route";
import { quote } from "../../lib/shell";
import { useCli, useIdentity } from "../../session";
import { retentionText } from "../log/config";
import { CreateDialog } from "./create-dialog";

const pageSize = 50;

export function LogsPage({ params }: { params: Params }) {
  const identity = useIdentity();
  const cli = useCli();
  const { q = "", writer = "" } = params;
  const page = /^[1-9]\d{0,5}$/.test(params.page ?? "") ? Number(params.page) : 1;
  const offset = (page - 1) * pageSize;
  const query = useQuery(
    useCallback((signal) => searchLogs({ query: q, writer, offset, limit: pageSize }, signal), [q, writer, offset]),
    5000,
  );
  const turnTo = (n: number) => navigate(href("logs", { q, writer, page: n > 1 ? String(n) : "" }));

  const create = identity.create && (
    <DialogButton class="primary" label={[<Icon key="icon" name="plus" />, "Create log"]}>
      {(close) => <CreateDialog onClose={close} />}
    </DialogButton>
  );
  return (
    <>
      <PageHeader title="Logs" actions={create} />
      <div class="card">
        <div class="toolbar" role="search">
          <Search q={q} writer={writer} />
          {writer && (
            <button type="button" aria-pressed title="Show the logs of all nodes" onClick={() => navigate(href("logs", { q }))}>
              Written by {writer} <span aria-hidden="true">×</span>
            </button>
          )}
        </div>
        <Loaded query={query}>
          {({ total, logs }) => (
            <>
              {logs.length > 0 ? (
                <LogTable logs={logs} />
              ) : total > 0 || q || writer ? (
                <Empty title={total > 0 ? "This page is past the end of the list" : "No log matches"} />
              ) : (
                <Empty title="No logs yet">
                  {identity.kind === "token"
                    ? "Only logs that your token has a permission on are listed."
                    : "Create one to get started."}
                </Empty>
              )}
              {total > 0 && (
                <div class="pager">
                  <span class="muted" aria-live="polite">
                    {total > pageSize && logs.length > 0 && `${count(offset + 1)} to ${count(offset + logs.length)} of `}
                    {plural(total, "log")}
                  </span>
                  <nav class="actions" aria-label="Pages">
                    <PageButton
                      label="Previous"
                      disabled={page === 1}
                      onClick={() => turnTo(Math.min(page - 1, Math.ceil(total / pageSize)))}
                    />
                    <PageButton label="Next" disabled={offset + pageSize >= total} onClick={() => turnTo(page + 1)} />
                  </nav>
                </div>
              )}
            </>
          )}
        </Loaded>
        <Command text={cli("log list") + (q && ` | grep -iF -e ${quote(q)}`)} />
      </div>
    </>
  );
}

/** Puts the text into the URL once the user pauses. */
function Search({ q, writer }: { q: string; writer: string }) {
  const [draft, setDraft] = useState<string>();
  useEffect(() => {
    if (draft === undefined) return;
    if (draft === q) {
      setDraft(undefined);
      return;
    }
    const timer = setTimeout(() => navigate(href("logs", { q: draft, writer }), true), 150);
    return () => clearTimeout(timer);
  }, [draft, q, writer]);
  return <Field label="Search logs" type="search" placeholder="Part of a name" value={draft ?? q} onInput={setDraft} />;
}

function LogTable({ logs }: { logs: FoundLog[] }) {
  const ifKnown = (cell: (log: Log) => string) => (found: FoundLog) => (found.error ? "–" : cell(found.log));
  const name = ({ log, error }: FoundLog) => (
    <span class="wrap">
      <a href={logHref(log.name)}>{log.name}</a>
      {log.fork && <Badge>fork</Badge>}
      {log.holds.length > 0 && <Badge>held</Badge>}
      {error && <small class="wrap">{error}</small>}
    </span>
  );
  return (
    <Table
      label="Logs"
      rows={logs}
      rowKey={({ log }) => log.id}
      columns={[
        { title: "Name", cell: name },
        { title: "Entries", right: true, cell: ifKnown((log) => count(entryCount(log))) },
        { title: "Size", right: true, cell: ifKnown((log) => size(log.bytes)) },
        { title: "Writer", cell: ifKnown((log) => log.writer || "–") },
        { title: "Durability", cell: ifKnown((log) => (usesJournal(log.config) ? "journal" : "bucket")) },
        { title: "Retention", cell: ifKnown((log) => retentionText(log.config)) },
        { title: "Created", cell: ifKnown((log) => moment(log.createdMicros)) },
      ]}
    />
  );
}
