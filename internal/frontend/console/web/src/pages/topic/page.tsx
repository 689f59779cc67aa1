import { useCallback } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { whoAmI } from "../../api/identity";
import { usesJournal } from "../../api/logs";
import { getTopic } from "../../api/topics";
import { DialogButton } from "../../components/dialog-host";
import { PageHeader } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { Tabs } from "../../components/tabs";
import { useQuery } from "../../hooks/use-query";
import { useReplacedNotice } from "../../hooks/use-replaced";
import { visible } from "../../lib/bytes";
import { countHint } from "../../lib/counts";
import { plural, size } from "../../lib/format";
import { href, type Params } from "../../lib/route";
import { useIdentity } from "../../session";
import { GroupsCard } from "../consumers/groups-card";
import { RecordsTab } from "../records/tab";
import { DeleteDialog } from "./delete-dialog";
import { ForkDialog } from "./fork-dialog";
import { logNameOf } from "./form";
import { PartitionsTab } from "./partitions-tab";
import { SettingsTab } from "./settings-tab";
import { recordCount, type TopicView } from "./view";

export function TopicPage({ name: given, params }: { name: string; params: Params }) {
  const name = logNameOf(given);
  const query = useQuery(useCallback((signal) => Promise.all([getTopic(name, signal), whoAmI({ signal }, name)]), [name]));
  const replaced = useReplacedNotice("topic", query.data?.[0].topic.id);
  const gone = hasReason(query.error, "NOT_FOUND", "DELETED");
  return (
    <>
      {(gone || !query.data) && <PageHeader title={visible(name)} />}
      {gone ? (
        <div class="card">
          <Empty title="There is no topic of this name">
            It may have been deleted: <a href={href("trash", { q: name.split("~")[0] })}>look in the trash</a>.{" "}
            <a href={href("topics")}>Go to the topics</a>
          </Empty>
        </div>
      ) : (
        <Loaded query={query}>
          {([found, { can }]) => (
            <>
              {replaced}
              <OneTopic
                key={found.topic.id}
                view={{ ...found, can: (p) => can.includes(p), reload: query.reload }}
                params={params}
              />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}

function OneTopic({ view, params }: { view: TopicView; params: Params }) {
  const { topic, partitions, can } = view;
  const identity = useIdentity();
  const titles = [...(can("read") ? ["Records"] : []), "Partitions", "Groups", "Settings"];
  const ids = titles.map((title) => title.toLowerCase());
  const tab = ids.find((id) => id === params.tab) ?? ids[0] ?? "";
  const actions = (
    <>
      {can("read") && identity.create && (
        <DialogButton label="Fork">{(close) => <ForkDialog {...view} onClose={close} />}</DialogButton>
      )}
      {can("delete") && (
        <DialogButton class="destructive" label="Delete">
          {(close) => <DeleteDialog {...view} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={topic.name} actions={actions}>
        <span>{plural(topic.partitions, "partition")}</span>
        <span title={countHint}>{plural(recordCount(partitions), "record")}</span>
        <span>
          {size(partitions.reduce((sum, { bytes }) => sum + BigInt(bytes), 0n))}
          {topic.forkOf && " of its own, beside what it shares"}
        </span>
        <span>{usesJournal(topic.config) ? "Journal" : "Bucket"} durability</span>
        {topic.config?.compaction?.enabled && <span>Compacted by key</span>}
        {topic.config?.encrypt && <span>Encrypted</span>}
        {topic.importing && <span>Importing from {topic.importSource}, and may be incomplete</span>}
        {topic.kafkaName !== topic.name && <span>In Kafka: {topic.kafkaName}</span>}
        {topic.forkOf && (
          <span>
            <Origin name={topic.name} origin={topic.forkOf} />
          </span>
        )}
      </PageHeader>
      <Tabs
        label="Topic"
        titles={titles}
        current={tab}
        link={(id) => href("topic", { ...params, tab: id === ids[0] ? "" : id })}
      />
      {partitions.some((p) => p.tailUnconfirmed) && (
        <Notice tone="warn">
          A partition may have acknowledged records beyond those shown, because no writer confirms its end. wpd status says why.
        </Notice>
      )}
      {tab === "records" && <RecordsTab topic={topic} partitions={partitions} params={params} />}
      {tab === "partitions" && <PartitionsTab view={view} params={params} />}
      {tab === "groups" && <GroupsCard topic={topic.name} params={params} />}
      {tab === "settings" && <SettingsTab {...view} />}
    </>
  );
}

function Origin({ name, origin }: { name: string; origin: NonNullable<TopicView["topic"]["forkOf"]> }) {
  const { name: source, deleted } = origin;
  const successor = useQuery(useCallback(async (signal) => (deleted ? getTopic(source, signal) : undefined), [source, deleted]));
  // Only a restore from the trash gives a fork the name of its source.
  if (deleted && source === name) return <>Restored from the trash</>;
  if (successor.data?.topic.forkOf?.id === origin.id) return <>{`Fork of ${source}, which was restored from the trash since`}</>;
  if (deleted) return <>{`Fork of ${source}, which is deleted`}</>;
  return <>Fork of {source ? <a href={href("topic", { name: source })}>{source}</a> : `topic ${origin.id}`}</>;
}
