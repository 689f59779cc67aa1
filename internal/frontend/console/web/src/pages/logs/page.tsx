import { useCallback } from "preact/hooks";
import { hasLimitedToken } from "../../api/identity";
import { entryCount, isRestored, searchLogs, storedBytes, topicOf, usesJournal, type FoundLog, type Log } from "../../api/logs";
import { Command } from "../../components/command";
import { DialogButton } from "../../components/dialog-host";
import { Icon } from "../../components/icon";
import { Badge, PageHeader } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Search } from "../../components/search";
import { Empty, Loaded } from "../../components/states";
import { Table, type Column } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { countHint } from "../../lib/counts";
import { count, moment, plural, size } from "../../lib/format";
import { href, logHref, navigate, searchOf, type Params } from "../../lib/route";
import { sentence } from "../../lib/sentence";
import { quote } from "../../lib/shell";
import { useCli, useIdentity } from "../../session";
import { retentionText } from "../log/config";
import { CreateDialog } from "./create-dialog";

export function LogsPage({ params }: { params: Params }) {
  const identity = useIdentity();
  const cli = useCli();
  const q = searchOf(params);
  const { writer = "", topic = "", sort = "name" } = params;
  const offset = offsetOf(params);
  const query = useQuery(
    useCallback(
      (signal) => searchLogs({ query: q, writer, topic, sort, offset, limit: pageSize }, signal),
      [q, writer, topic, sort, offset],
    ),
    5000,
  );
  const onSort = (by: string) => navigate(href("logs", { q, writer, topic, sort: by === "name" ? "" : by }));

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
          <Search label="Search logs" route="logs" params={params} />
          {writer && (
            <button type="button" aria-pressed title="Show the logs of all nodes" onClick={() => navigate(href("logs", { q }))}>
              Written by {writer} <span aria-hidden="true">×</span>
            </button>
          )}
          {topic && (
            <button type="button" aria-pressed title="Show all logs" onClick={() => navigate(href("logs"))}>
              Partitions of {topic} <span aria-hidden="true">×</span>
            </button>
          )}
        </div>
        <Loaded query={query}>
          {({ total, logs }) => (
            <>
              {logs.length > 0 ? (
                <LogTable logs={logs} sort={sort} onSort={onSort} />
              ) : total > 0 || q || writer || topic ? (
                <Empty title={total > 0 ? "This page is past the end of the list" : "No log matches"} />
              ) : (
                <Empty title="No logs yet">
                  {hasLimitedToken(identity)
                    ? "Only logs that your token has a permission on are listed."
                    : "Create one to get started."}
                </Empty>
              )}
              <Pager route="logs" params={params} noun="log" shown={logs.length} total={total} />
            </>
          )}
        </Loaded>
        <Command text={topic ? cli("topic show", [topic]) : cli("log list") + (q && ` | grep -iF -e ${quote(q)}`)} />
      </div>
    </>
  );
}

/** Sort is a column's key, with "-" before it for descending order. */
export function LogTable({
  logs,
  asTopics,
  sort,
  onSort,
}: {
  logs: FoundLog[];
  asTopics?: boolean;
  sort: string;
  onSort: (by: string) => void;
}) {
  function by(key: string): Column<FoundLog>["sort"] {
    const [first, second] = key === "name" ? [key, `-${key}`] : [`-${key}`, key]; // the largest and newest first
    const order = sort === key ? "ascending" : sort === `-${key}` ? "descending" : undefined;
    return { order, onClick: () => onSort(sort === first ? second : first) };
  }
  const ifKnown = (cell: (log: Log) => string) => (found: FoundLog) => (found.error ? "–" : cell(found.log));
  const name = ({ log, error, topic }: FoundLog) => (
    <span class="wrap">
      <a href={topic || asTopics ? href("topic", { name: topicOf(log) }) : logHref(log.name)}>{log.name}</a>
      {topic && !asTopics && <Badge>{plural(log.partitions, "partition")}</Badge>}
      {log.config?.compaction?.enabled && <Badge>compacted</Badge>}
      {log.config?.encrypt && <Badge>encrypted</Badge>}
      {log.fork && <Badge>{isRestored(log) ? "restored" : "fork"}</Badge>}
      {log.holds.length > 0 && <Badge>held</Badge>}
      {log.tailUnconfirmed && <Badge tone="warn">may be out of date</Badge>}
      {log.closed && <Badge>closed</Badge>}
      {log.importing && <Badge>importing</Badge>}
      {error && <small class="wrap">{sentence(error)}</small>}
    </span>
  );
  return (
    <Table
      label={asTopics ? "Topics" : "Logs"}
      rows={logs}
      rowKey={({ log }) => log.id}
      columns={[
        { title: "Name", sort: by("name"), cell: name },
        asTopics === true && { title: "Partitions", right: true, cell: ({ log }) => count(log.partitions || 1) },
        {
          title: asTopics ? "Records" : "Entries",
          hint: countHint,
          sort: by("entries"),
          right: true,
          cell: ifKnown((log) => count(entryCount(log))),
        },
        { title: "Size", sort: by("size"), right: true, cell: ifKnown((log) => size(storedBytes(log))) },
        {
          title: "Last append",
          sort: by("appended"),
          cell: ifKnown((log) => (log.lastAppendMicros === "0" ? "–" : moment(log.lastAppendMicros))),
        },
        !asTopics && { title: "Writer", cell: ifKnown((log) => log.writer || "–") },
        { title: "Durability", cell: ifKnown((log) => (usesJournal(log.config) ? "journal" : "bucket")) },
        { title: "Retention", cell: ifKnown((log) => retentionText(log.config)) },
        { title: "Created", sort: by("created"), cell: ifKnown((log) => moment(log.createdMicros)) },
      ]}
    />
  );
}
