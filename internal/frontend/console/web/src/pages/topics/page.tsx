import { useCallback } from "preact/hooks";
import { hasLimitedToken } from "../../api/identity";
import { searchLogs } from "../../api/logs";
import { Command } from "../../components/command";
import { DialogButton } from "../../components/dialog-host";
import { Icon } from "../../components/icon";
import { PageHeader } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Search } from "../../components/search";
import { Empty, Loaded } from "../../components/states";
import { useQuery } from "../../hooks/use-query";
import { href, navigate, searchOf, type Params } from "../../lib/route";
import { useCli, useIdentity } from "../../session";
import { LogTable } from "../logs/page";
import { logNameOf } from "../topic/form";
import { CreateDialog } from "./create-dialog";

export function TopicsPage({ params }: { params: Params }) {
  const identity = useIdentity();
  const cli = useCli();
  const q = searchOf(params);
  const { sort = "name" } = params;
  const offset = offsetOf(params);
  const query = useQuery(
    useCallback(
      (signal) => searchLogs({ query: logNameOf(q), topics: true, sort, offset, limit: pageSize }, signal),
      [q, sort, offset],
    ),
    5000,
  );
  const create = identity.create && (
    <DialogButton class="primary" label={[<Icon key="icon" name="plus" />, "Create topic"]}>
      {(close) => <CreateDialog onClose={close} />}
    </DialogButton>
  );
  return (
    <>
      <PageHeader title="Topics" actions={create}>
        What Kafka clients see. A plain log is a topic with one partition.
      </PageHeader>
      <div class="card">
        <div class="toolbar" role="search">
          <Search label="Search topics" route="topics" params={params} />
        </div>
        <Loaded query={query}>
          {({ total, logs }) => (
            <>
              {logs.length > 0 ? (
                <LogTable asTopics logs={logs} sort={sort} onSort={(by) => navigate(href("topics", { q, sort: by }))} />
              ) : (
                <Empty title={total > 0 ? "This page is past the end of the list" : q ? "No topic matches" : "No topics yet"}>
                  {hasLimitedToken(identity) && "Only topics that your token has a permission on are listed."}
                </Empty>
              )}
              <Pager route="topics" params={params} noun="topic" shown={logs.length} total={total} />
            </>
          )}
        </Loaded>
        <Command text={cli("topic list")} />
      </div>
    </>
  );
}
