import { useCallback } from "preact/hooks";
import { listGroups, type Group } from "../../api/consumers";
import { GroupLag } from "../../components/lag";
import { Badge, Card } from "../../components/layout";
import { offsetOf, Pager, pageSize } from "../../components/pager";
import { Empty, Loaded, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { lagHint } from "../../lib/counts";
import { count } from "../../lib/format";
import { href, searchOf, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { groupTitle, stateOf } from "../group/model";

const param = "groups";

/** Without a topic, it is left out while there is nothing to say, because many clusters have no Kafka clients. */
export function GroupsCard({ topic, params }: { topic?: string; params: Params }) {
  const cli = useCli();
  const q = searchOf(params);
  const offset = offsetOf(params, param);
  const query = useQuery(
    useCallback((signal) => listGroups({ query: q, topic, offset, limit: pageSize }, signal), [q, topic, offset]),
  );
  if (!topic && !query.error && !query.data?.total && !query.data?.unavailable.length) return null;
  return (
    <Card title="Kafka groups" command={cli("group list")}>
      <Loaded query={query}>
        {({ total, groups, unavailable }) => (
          <>
            {unavailable.length > 0 && <Notice tone="warn">The list lacks {unavailable.join("; ")}</Notice>}
            {groups.length > 0 ? (
              <GroupTable groups={groups} />
            ) : (
              unavailable.length === 0 && (
                <Empty
                  title={total > 0 ? "This page is past the end of the list" : "No group that you may see reads this topic"}
                />
              )
            )}
            <Pager
              route={topic ? "topic" : "consumers"}
              params={params}
              param={param}
              noun="group"
              shown={groups.length}
              total={total}
            />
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
        {
          title: "Group",
          cell: (g) => (
            <a class="wrap name" href={href("group", { name: g.name })}>
              {groupTitle(g.name)}
            </a>
          ),
        },
        { title: "Topics", cell: (g) => topics(g) || "–" },
        {
          title: "Lag",
          hint: lagHint,
          right: true,
          cell: (g) => (g.topicCount + g.hiddenTopics === 0 ? "–" : <GroupLag {...g} />),
        },
        { title: "Members", right: true, cell: (g) => count(g.members) },
        { title: "State", right: true, cell: (g) => <Badge tone={stateOf(g).tone}>{stateOf(g).text}</Badge> },
      ]}
    />
  );
}
