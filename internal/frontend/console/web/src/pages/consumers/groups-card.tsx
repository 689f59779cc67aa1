import { useCallback } from "preact/hooks";
import { listGroups, type Group } from "../../api/consumers";
import { Badge, Card } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Empty, Loaded, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { count, plural } from "../../lib/format";
import type { Params } from "../../lib/route";
import { useCli } from "../../session";

const param = "groups";

/** It is left out while there is nothing to say, because many clusters have no Kafka clients. */
export function GroupsCard({ params }: { params: Params }) {
  const cli = useCli();
  const { q = "" } = params;
  const offset = offsetOf(params, param);
  const query = useQuery(useCallback((signal) => listGroups({ query: q, offset, limit: pageSize }, signal), [q, offset]));
  if (!query.error && !query.data?.total && !query.data?.unavailable.length) return null;
  return (
    <Card title="Kafka groups" command={cli("group list")}>
      <Loaded query={query}>
        {({ total, groups, unavailable }) => (
          <>
            {unavailable.length > 0 && <Notice tone="warn">The list lacks {unavailable.join("; ")}</Notice>}
            {groups.length > 0 ? (
              <GroupTable groups={groups} />
            ) : (
              total > 0 && <Empty title="This page is past the end of the list" />
            )}
            <Pager route="consumers" params={params} param={param} noun="group" shown={groups.length} total={total} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function GroupTable({ groups }: { groups: Group[] }) {
  const topics = (g: Group) =>
    g.topics.join(", ") + (g.topicCount > g.topics.length ? ` and ${count(g.topicCount - g.topics.length)} more` : "");
  return (
    <Table
      label="Kafka groups"
      rows={groups}
      rowKey={(g) => g.name}
      columns={[
        { title: "Group", cell: (g) => <strong>{g.name}</strong> },
        { title: "Topics", cell: topics },
        { title: "Lag", right: true, cell: lag },
        { title: "Members", right: true, cell: (g) => count(g.members) },
        { title: "State", right: true, cell: state },
      ]}
    />
  );
}

function lag(g: Group) {
  if (g.trimmed > 0) return <Badge tone="bad">unread records were trimmed</Badge>;
  if (g.unanswered > 0) return <Badge tone="warn">no answer from {plural(g.unanswered, "partition")}</Badge>;
  if (g.topicCount === 0) return "–";
  return g.lag === "0" ? <Badge tone="good">up to date</Badge> : plural(g.lag, "record");
}

function state(g: Group) {
  if (g.state === "Stable") return <Badge tone="good">stable</Badge>;
  return g.state === "Empty" ? <Badge>empty</Badge> : <Badge tone="warn">rebalancing</Badge>;
}
