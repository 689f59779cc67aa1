import { useCallback, useMemo } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { getGroup, groupDeletion, type GroupDetails, type GroupTopic } from "../../api/groups";
import { whoAmI } from "../../api/identity";
import { Chart, type ChartSpec } from "../../components/chart";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Badge, Card, PageHeader } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { usePreview } from "../../hooks/use-preview";
import { useQuery } from "../../hooks/use-query";
import { compact, moment, plural } from "../../lib/format";
import { href, navigate, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { groupTitle, lagPoints, stateOf, type LagPoint } from "./model";
import { HasMembers, ResetDialog } from "./reset-dialog";
import { Members, Partitions, Topics } from "./tables";

export function GroupPage({ name, params }: { name: string; params: Params }) {
  const query = useQuery(useCallback((signal) => Promise.all([getGroup(name, signal), whoAmI({ signal }, name)]), [name]));
  const gone = hasReason(query.error, "NOT_FOUND");
  return (
    <>
      {(gone || !query.data) && <PageHeader title={groupTitle(name)} />}
      {gone ? (
        <div class="card">
          <Empty title="There is no group of this name">
            It may have been deleted, or have expired. <a href={href("consumers")}>Go to the consumers</a>
          </Empty>
        </div>
      ) : (
        <Loaded query={query}>
          {([group, identity]) => <OneGroup group={group} mayChange={identity.group} params={params} reload={query.reload} />}
        </Loaded>
      )}
    </>
  );
}

interface OneGroupProps {
  group: GroupDetails;
  /** The permission describe only shows a group. */
  mayChange: boolean;
  params: Params;
  reload: () => void;
}

function OneGroup({ group, mayChange, params, reload }: OneGroupProps) {
  const { tone, text } = stateOf(group);
  const chosen = group.topics.find((t) => t.name === params.topic);
  const topics = chosen ? [chosen] : group.topics;
  const actions = mayChange && (
    <>
      {topics.length > 0 && (
        <DialogButton label="Reset offsets">
          {(close) => <ResetDialog group={group} topic={chosen?.name} reload={reload} onClose={close} />}
        </DialogButton>
      )}
      <DialogButton class="destructive" label="Delete">
        {(close) => <DeleteDialog group={group} onClose={close} />}
      </DialogButton>
    </>
  );
  return (
    <>
      <PageHeader title={groupTitle(group.name)} actions={actions}>
        <Badge tone={tone}>{text}</Badge>
        <span>{plural(group.members.length, "member")}</span>
        {group.protocolType && (
          <span>
            {group.type === "consumer" ? "Consumer protocol, epoch" : "Classic protocol, generation"} {group.generation}
          </span>
        )}
        {!["", "consumer"].includes(group.protocolType) && <span>Type {group.protocolType}</span>}
        {group.protocol && <span>Assignor {group.protocol}</span>}
        <span>Coordinated by {group.coordinator}</span>
        {group.expiresMicros !== "0" && <span>Expires at {moment(group.expiresMicros)}</span>}
      </PageHeader>
      {group.hiddenTopics > 0 && (
        <Notice tone="warn">
          This page and its lag leave out {plural(group.hiddenTopics, "topic")} on which you have no permission.
        </Notice>
      )}
      {topics.length > 0 && <LagChart title={chosen ? `Lag in ${chosen.name}` : "Lag"} topics={topics} />}
      <Topics group={group} params={params} />
      <Members group={group} params={params} />
      {topics.length > 0 && <Partitions group={{ ...group, topics }} params={params} />}
    </>
  );
}

function LagChart({ title, topics }: { title: string; topics: GroupTopic[] }) {
  const spec = useMemo<ChartSpec<LagPoint>>(
    () => ({ title, series: { records: (p) => p.lag }, format: compact, whole: true, gapSeconds: Infinity }),
    [title],
  );
  const points = lagPoints(topics);
  const lacking = topics.filter((t) => !t.history).length;
  if (!points[0]) {
    return (
      <Card title={title}>
        <Empty title="No samples yet">
          The coordinator samples the lag of committed offsets every 15 seconds. Of very many groups, it keeps those that lag the
          most.
        </Empty>
      </Card>
    );
  }
  return (
    <Chart
      spec={spec}
      history={points}
      note={`Since ${moment(points[0].time * 1e6).slice(11)}${lacking > 0 ? `; no samples of ${plural(lacking, "topic")}` : ""}`}
    />
  );
}

function DeleteDialog({ group, onClose }: { group: GroupDetails; onClose: () => void }) {
  const cli = useCli();
  const preview = usePreview(groupDeletion(group.name));
  const topics = preview.view && plural(preview.view.topics.length + preview.view.hiddenTopics, "topic");
  const submit = () => preview.confirm().then(() => navigate(href("consumers")));
  return (
    <Dialog
      title={`Delete ${groupTitle(group.name)}?`}
      verb="Delete"
      danger
      disabled={group.members.length > 0}
      preview={preview}
      command={cli("group delete", [group.name])}
      submit={submit}
      onClose={onClose}
    >
      <p>
        Its offsets in {topics ?? "all topics"} are deleted. A consumer that joins later starts where its auto.offset.reset says.
      </p>
      <HasMembers group={group} />
    </Dialog>
  );
}
