import { getGCStatus, setGCPaused, startGC, type GCStatus } from "../../api/cluster";
import { Badge, Card, Facts } from "../../components/layout";
import { Loaded, Notice } from "../../components/states";
import { useAction } from "../../hooks/use-action";
import { useQuery } from "../../hooks/use-query";
import { count, moment, plural, size } from "../../lib/format";
import { sentence } from "../../lib/sentence";
import { useCli, useIdentity } from "../../session";

export function GarbageCollection() {
  const { admin } = useIdentity();
  const cli = useCli();
  const query = useQuery(getGCStatus);
  const { error, run } = useAction();
  const paused = query.data?.paused;

  const actions = admin && query.data && (
    <>
      <button type="button" class="small" onClick={() => run(() => setGCPaused(!paused).then(query.reload))}>
        {paused ? "Resume" : "Pause"}
      </button>
      <button type="button" class="small" disabled={paused} onClick={() => run(() => startGC().then(query.reload))}>
        Run now
      </button>
    </>
  );
  return (
    <Card title="Garbage collection" actions={actions} command={cli("gc status")}>
      {error && <Notice tone="bad">{error.message}</Notice>}
      <Loaded query={query}>{(status) => <Status status={status} />}</Loaded>
    </Card>
  );
}

function Status({ status }: { status: GCStatus }) {
  const running = status.nodes.filter((node) => node.running).map((node) => node.nodeId);
  const troubled = status.nodes.filter((node) => node.unreachable || node.lastError);
  const active = <Badge tone="good">{running.length > 0 ? `running on ${running.join(", ")}` : "idle"}</Badge>;
  return (
    <>
      {troubled.map(({ nodeId, unreachable, lastError }) => (
        <Notice key={nodeId} tone="warn">
          {unreachable ? `Node ${nodeId} does not answer.` : sentence(`The last cycle on ${nodeId} failed: ${lastError}`)}
        </Notice>
      ))}
      <Facts
        items={{
          State: status.paused ? <Badge tone="warn">paused</Badge> : active,
          "Last collection": moment(status.collectedMicros),
          "Changes since": status.pending ? "yes" : "none",
          "Deleted so far": `${size(status.deletedBytes)} in ${plural(status.deletedObjects, "object")}`,
          Checkpoints: count(status.checkpoints.length),
        }}
      />
    </>
  );
}
