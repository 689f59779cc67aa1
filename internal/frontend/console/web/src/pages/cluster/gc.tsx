import { getGCStatus, setGCPaused, startGC, type GCStatus } from "../../api/cluster";
import { getTrash } from "../../api/trash";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Badge, Card, Facts } from "../../components/layout";
import { Loaded, Notice } from "../../components/states";
import { useAction } from "../../hooks/use-action";
import { useQuery } from "../../hooks/use-query";
import { count, durationInWords, moment, plural, size } from "../../lib/format";
import { sentence } from "../../lib/sentence";
import { useCli, useIdentity } from "../../session";

/** The dialog keeps its first count, so that no item joins it just before the click. */
const countedMs = 86_400_000;

export function GarbageCollection() {
  const { admin } = useIdentity();
  const cli = useCli();
  const query = useQuery(getGCStatus);
  const { error, run } = useAction();
  const paused = query.data?.paused;
  const trashItems = Number(query.data?.trashItems ?? 0);

  const actions = admin && query.data && (
    <>
      <button type="button" class="small" onClick={() => run(() => setGCPaused(!paused).then(query.reload))}>
        {paused ? "Resume" : "Pause"}
      </button>
      <button type="button" class="small" disabled={paused} onClick={() => run(() => startGC().then(query.reload))}>
        Run now
      </button>
      {!paused && trashItems > 0 && (
        <DialogButton label="Empty the trash" class="small">
          {(close) => <EmptyDialog reload={query.reload} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <Card title="Garbage collection" actions={actions} command={cli("gc status")}>
      {error && <Notice tone="bad">{error.message}</Notice>}
      <Loaded query={query}>{(status) => <Status status={status} />}</Loaded>
    </Card>
  );
}

function EmptyDialog({ reload, onClose }: { reload: () => void; onClose: () => void }) {
  const cli = useCli();
  const query = useQuery(getTrash, countedMs);
  const newest = query.data?.items[0];
  return (
    <Dialog
      title="Empty the trash and run a cycle"
      verb="Empty and run"
      danger
      disabled={!newest}
      command={cli("gc run", [], { "keep-trash=false": true })}
      submit={() => startGC(newest?.id).then(reload)}
      onClose={onClose}
    >
      <Loaded query={query}>
        {({ items }) => (
          <p>
            This removes {plural(items.length, "item")} from the trash for good, and frees the space now. Items that come later
            stay.
          </p>
        )}
      </Loaded>
    </Dialog>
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
          Trash: trashText(status),
        }}
      />
    </>
  );
}

function trashText({ trashItems, trashWindowMicros }: GCStatus): string {
  const items = plural(trashItems, "item");
  if (Number(trashWindowMicros) > 0) return `${items}, kept for ${durationInWords(trashWindowMicros)}`;
  return Number(trashItems) > 0 ? `off, with ${items} left` : "off";
}
