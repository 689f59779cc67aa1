import { getOverview, withoutStates, type Overview } from "../../api/cluster";
import { Card, Facts, PageHeader } from "../../components/layout";
import { Loaded } from "../../components/states";
import { useQuery } from "../../hooks/use-query";
import { count } from "../../lib/format";
import { useCli } from "../../session";
import { GarbageCollection } from "./gc";
import { JournalBuckets } from "./journal-buckets";
import { Members } from "./members";

export function ClusterPage() {
  const query = useQuery(getOverview, 2000);
  return (
    <>
      <PageHeader title="Cluster" />
      <Loaded query={query}>
        {(overview) => (
          <>
            <Members overview={query.error ? withoutStates(overview) : overview} onChange={query.reload} />
            {overview.journalBuckets && <JournalBuckets buckets={overview.journalBuckets} />}
            <div class="columns">
              <Metadata cluster={overview.cluster} />
              <GarbageCollection />
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}

function Metadata({ cluster }: { cluster: Overview["cluster"] }) {
  const cli = useCli();
  const upgrade =
    Number(cluster.featureLevelMax) > Number(cluster.featureLevel)
      ? `; wpd cluster upgrade raises it to ${cluster.featureLevelMax}`
      : "";
  return (
    <Card title="Metadata" command={cli("cluster status")}>
      <Facts
        items={{
          "Cluster ID": <code>{cluster.clusterId}</code>,
          Leader: cluster.leaderNodeId || "none",
          Voters: count(cluster.voters),
          "Raft index": count(cluster.raftIndex),
          "Feature level": cluster.featureLevel + upgrade,
          Chains: `${count(cluster.chainsOpen)} open, ${count(cluster.chainsSealing)} being sealed, ${count(cluster.chainsSealed)} sealed`,
        }}
      />
    </Card>
  );
}
