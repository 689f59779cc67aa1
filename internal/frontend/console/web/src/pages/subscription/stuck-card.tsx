import { useState } from "preact/hooks";
import { skipEntry, type StuckEntry, type Subscription } from "../../api/subscriptions";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Card, Facts } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Empty, Notice } from "../../components/states";
import { count, moment } from "../../lib/format";
import { logHref, type Params } from "../../lib/route";
import { useCli } from "../../session";
import { argumentsOf } from "./model";

interface Props {
  subscription: Subscription;
  maySkip: boolean;
  params: Params;
  reload: () => void;
}

function nextAttempt({ retryAtMicros }: StuckEntry): string {
  if (retryAtMicros === "0") return "at a worker";
  return Number(retryAtMicros) <= Date.now() * 1000 ? "due" : moment(retryAtMicros);
}

export function StuckCard({ subscription, maySkip, params, reload }: Props) {
  const { stuck, stuckEntries } = subscription;
  const skip = (entry: StuckEntry) => (
    <DialogButton class="small" label="Skip" name={`Skip LSN ${entry.lsn} of ${entry.log}`}>
      {(close) => <SkipDialog subscription={subscription} entry={entry} reload={reload} onClose={close} />}
    </DialogButton>
  );
  return (
    <Card title="Stuck entries">
      {Number(stuck) > stuckEntries.length && (
        <p class="muted">
          These are the oldest {count(stuckEntries.length)} of {count(stuck)}.
        </p>
      )}
      {stuckEntries.length === 0 ? (
        <Empty title="No entry is stuck">An entry is listed here if its last attempt has failed, or if it cannot be read.</Empty>
      ) : (
        <PagedTable
          label="Stuck entries"
          route="subscription"
          params={params}
          noun="row"
          rows={stuckEntries}
          rowKey={(e) => `${subscription.ref.id} ${e.logId} ${e.lsn}`}
          columns={[
            { title: "Log", cell: (e) => e.log },
            { title: "LSN", right: true, cell: (e) => <a href={logHref(e.log, { from: e.lsn })}>{e.lsn}</a> },
            { title: "Attempts", right: true, cell: (e) => count(e.attempts) },
            { title: "Last error", cell: (e) => <span class="wrap name">{e.error || "–"}</span> },
            { title: "Next attempt", right: true, cell: nextAttempt },
            maySkip && { title: "Actions", right: true, cell: skip },
          ]}
        />
      )}
    </Card>
  );
}

interface SkipProps {
  subscription: Subscription;
  entry: StuckEntry;
  reload: () => void;
  onClose: () => void;
}

function SkipDialog({ subscription, entry, reload, onClose }: SkipProps) {
  const cli = useCli();
  const [ref] = useState(subscription.ref); // another may take its name while the dialog is open
  return (
    <Dialog
      title={`Skip LSN ${entry.lsn} of ${entry.log}?`}
      verb="Skip"
      danger
      command={cli("subscription skip", [...argumentsOf(ref), entry.lsn], { prefix: ref.prefix, log: ref.prefix && entry.log })}
      ifUncertain="It is skipped if it leaves the list."
      submit={() => skipEntry(ref, entry).then(reload)}
      onClose={onClose}
    >
      <Facts
        items={{
          "Failed attempts": count(entry.attempts),
          "Last error": entry.error && <span class="wrap name">{entry.error}</span>,
        }}
      />
      <Notice tone="warn">
        The entry counts as done, and the workers of <strong>{ref.name}</strong> do not get it again. It stays in its log. If it
        is trimmed or lost, the other entries of that range are skipped with it.
      </Notice>
    </Dialog>
  );
}
