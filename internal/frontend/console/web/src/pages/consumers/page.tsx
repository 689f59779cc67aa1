import { useCallback } from "preact/hooks";
import { listConsumers, type Consumer } from "../../api/consumers";
import { Command } from "../../components/command";
import { DialogButton } from "../../components/dialog-host";
import { Lag } from "../../components/lag";
import { PageHeader } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Search } from "../../components/search";
import { Empty, Loaded } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { lagHint } from "../../lib/counts";
import { moment } from "../../lib/format";
import { logHref, searchOf, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { GroupsCard } from "./groups-card";
import { ResetDialog } from "./reset-dialog";
import { SubscriptionsCard } from "./subscriptions-card";
import { TransactionsCard } from "./transactions-card";

export function ConsumersPage({ params }: { params: Params }) {
  const cli = useCli();
  const q = searchOf(params);
  const offset = offsetOf(params);
  const query = useQuery(useCallback((signal) => listConsumers({ query: q, offset, limit: pageSize }, signal), [q, offset]));
  return (
    <>
      <PageHeader title="Consumers">
        The cursors of all logs that you may read, and your subscriptions and Kafka groups, the furthest behind first
      </PageHeader>
      <div class="card">
        <div class="toolbar" role="search">
          <Search label="Search consumers" route="consumers" params={params} />
        </div>
        <Loaded query={query}>
          {({ total, consumers }) => (
            <>
              {consumers.length > 0 ? (
                <ConsumerTable consumers={consumers} reload={query.reload} />
              ) : total > 0 || q ? (
                <Empty title={total > 0 ? "This page is past the end of the list" : "No cursor matches"} />
              ) : (
                <Empty title="No cursors">A consumer keeps its position with wpd read --cursor NAME.</Empty>
              )}
              <Pager route="consumers" params={params} noun="cursor" shown={consumers.length} total={total} />
            </>
          )}
        </Loaded>
        <Command text={cli("cursor list")} />
      </div>
      <SubscriptionsCard params={params} />
      <GroupsCard params={params} />
      <TransactionsCard params={params} />
    </>
  );
}

function ConsumerTable({ consumers, reload }: { consumers: Consumer[]; reload: () => void }) {
  const reset = (c: Consumer) =>
    c.canReset && (
      <DialogButton class="small" label="Reset" name={`Reset ${c.cursor.name} of ${c.log}`}>
        {(close) => <ResetDialog consumer={c} reload={reload} onClose={close} />}
      </DialogButton>
    );
  return (
    <Table
      label="Consumers"
      rows={consumers}
      rowKey={(c) => `${c.logId} ${c.cursor.name}`}
      columns={[
        { title: "Cursor", cell: (c) => <strong>{c.cursor.name}</strong> },
        { title: "Log", cell: (c) => <a href={logHref(c.log, { tab: "clients" })}>{c.log}</a> },
        {
          title: "Lag",
          hint: lagHint,
          right: true,
          cell: (c) => <Lag cursor={c.cursor} known={c.lagKnown} />,
        },
        { title: "Next LSN", right: true, cell: (c) => c.cursor.nextLsn },
        { title: "Holds entries", right: true, cell: (c) => (c.cursor.hold ? "yes" : "no") },
        { title: "Last moved", right: true, cell: (c) => moment(c.cursor.updatedMicros) },
        { title: "Actions", right: true, cell: reset },
      ]}
    />
  );
}
