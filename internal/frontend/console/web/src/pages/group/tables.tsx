import type { GroupDetails, GroupPartition, GroupTopic } from "../../api/groups";
import { GroupLag } from "../../components/lag";
import { Badge, Card } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Empty } from "../../components/states";
import { lagHint } from "../../lib/counts";
import { count } from "../../lib/format";
import { href, navigate, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { logNameOf } from "../topic/form";
import { rangesText, totalLag } from "./model";

interface Props {
  group: GroupDetails;
  params: Params;
}

const committed = (p: GroupPartition) => p.offset !== undefined;
const uncommitted = <span class="muted">nothing committed</span>;

export function Topics({ group, params }: Props) {
  const only = ({ name }: GroupTopic) => (
    <button
      type="button"
      class="small"
      aria-label={`Only this topic: ${name}`}
      aria-pressed={params.topic === name}
      onClick={() => navigate(href("group", { ...params, topic: params.topic === name ? "" : name, page: "" }))}
    >
      Only this topic
    </button>
  );
  return (
    <Card title="Topics">
      {group.topics.length === 0 ? (
        <Empty title="No topics">The group has no offset or assignment in a topic that you may see.</Empty>
      ) : (
        <PagedTable
          label="Topics"
          route="group"
          params={params}
          param="topics"
          noun="topic"
          rows={group.topics}
          rowKey={(t) => t.name}
          columns={[
            { title: "Topic", cell: (t) => <a href={href("topic", { name: logNameOf(t.name) })}>{t.name}</a> },
            { title: "Partitions", right: true, cell: (t) => count(t.partitions.length) },
            { title: "Assigned", right: true, cell: (t) => count(t.partitions.filter((p) => p.member !== undefined).length) },
            { title: "Committed", right: true, cell: (t) => count(t.partitions.filter(committed).length) },
            {
              title: "Lag",
              hint: lagHint,
              right: true,
              cell: (t) => (t.partitions.some(committed) ? <GroupLag {...t} /> : uncommitted),
            },
            group.topics.length > 1 && { title: "Chart and partitions", right: true, cell: only },
          ]}
        />
      )}
    </Card>
  );
}

export function Members({ group, params }: Props) {
  const assigned = (index: number) =>
    group.topics
      .map((t) => ({ name: t.name, partitions: t.partitions.filter((p) => p.member === index) }))
      .filter((t) => t.partitions.length > 0);
  function assignment({ index }: { index: number }) {
    const topics = assigned(index);
    if (topics.length === 0) return "–";
    return topics.map((t) => (
      <span key={t.name} class="wrap">
        {t.name}: {rangesText(t.partitions.map((p) => p.partition))}
      </span>
    ));
  }
  function lag({ index }: { index: number }) {
    const all = assigned(index).flatMap((t) => t.partitions.filter(committed));
    return all.length === 0 ? "–" : (all.some((p) => !p.endOffset) ? "at least " : "") + count(totalLag(all));
  }
  return (
    <Card title="Members">
      {group.members.length === 0 ? (
        <Empty title="No members">No consumer of this group is running.</Empty>
      ) : (
        <PagedTable
          label="Members"
          route="group"
          params={params}
          param="members"
          noun="member"
          rows={group.members.map((m, index) => ({ ...m, index }))}
          rowKey={(m) => m.id}
          columns={[
            { title: "Client", cell: (m) => <strong class="wrap name">{m.clientId || "–"}</strong> },
            { title: "Member id", cell: (m) => <code class="wrap">{m.id}</code> },
            group.members.some((m) => m.instanceId) && { title: "Instance", cell: (m) => m.instanceId || "–" },
            { title: "Host", cell: (m) => m.host },
            { title: "Assignment", cell: assignment },
            { title: "Lag", hint: lagHint, right: true, cell: lag },
          ]}
        />
      )}
    </Card>
  );
}

function partitionLag({ offset, firstOffset, endOffset, lag }: GroupPartition) {
  if (offset === undefined) return uncommitted;
  const trimmed = BigInt(firstOffset) - BigInt(offset);
  return (
    <span class="lag">
      {trimmed > 0n && <Badge tone="bad">{count(trimmed)} trimmed</Badge>}
      {endOffset && BigInt(offset) > BigInt(endOffset) && <Badge tone="warn">beyond the end</Badge>}
      {endOffset ? count(lag) : <Badge tone="warn">no answer</Badge>}
    </span>
  );
}

export function Partitions({ group, params }: Props) {
  const cli = useCli();
  const byLag = params.sort === "-lag";
  const rows = group.topics.flatMap((t) => t.partitions.map((p) => ({ ...p, topic: t.name })));
  if (byLag) rows.sort((a, b) => Number(b.lag) - Number(a.lag));
  const sortBy = (sort: string) => () => navigate(href("group", { ...params, sort, page: "" }));
  function member(p: GroupPartition) {
    const m = group.members[p.member ?? -1];
    if (!m) return "–";
    // Consumers often share their library's default client id.
    return m.clientId && group.members.every((other) => other === m || other.clientId !== m.clientId) ? m.clientId : m.id;
  }
  return (
    <Card title="Partitions" command={cli("group show", [group.name])}>
      <PagedTable
        label="Partitions"
        route="group"
        params={params}
        noun="partition"
        rows={rows}
        rowKey={(p) => `${p.topic} ${p.partition}`}
        columns={[
          { title: "Topic", cell: (p) => p.topic },
          {
            title: "Partition",
            right: true,
            sort: { order: byLag ? undefined : "ascending", onClick: sortBy("") },
            cell: (p) => p.partition,
          },
          group.members.length > 0 && { title: "Member", cell: member },
          { title: "First offset", right: true, cell: (p) => p.firstOffset },
          { title: "Committed offset", right: true, cell: (p) => p.offset ?? "–" },
          { title: "End offset", right: true, cell: (p) => p.endOffset ?? "–" },
          {
            title: "Lag",
            hint: lagHint,
            right: true,
            sort: { order: byLag ? "descending" : undefined, onClick: sortBy("-lag") },
            cell: partitionLag,
          },
        ]}
      />
    </Card>
  );
}
