import { useCallback, useState } from "preact/hooks";
import { abortTransaction, getTransaction, listOpenTransactions, type Transaction } from "../../api/transactions";
import { Dialog } from "../../components/dialog";
import { Badge, Card, Facts } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Empty, Loaded, Notice } from "../../components/states";
import { useQuery } from "../../hooks/use-query";
import { duration, moment } from "../../lib/format";
import type { Params } from "../../lib/route";
import { sentence } from "../../lib/sentence";
import { useCli } from "../../session";

const states: Record<string, string> = { Ongoing: "open", PrepareCommit: "committing", PrepareAbort: "aborting" };

function state(t: Transaction) {
  return (
    <>
      <Badge tone={t.problem ? "bad" : "accent"}>{states[t.state] ?? t.state}</Badge>
      {t.problem && <small class="wrap">{sentence(t.problem)}</small>}
    </>
  );
}

export function TransactionsCard({ params }: { params: Params }) {
  const cli = useCli();
  const query = useQuery(listOpenTransactions);
  const [chosen, choose] = useState<Transaction>(); // its dialog outlives its row
  const q = (params.q ?? "").toLowerCase();
  const rows = query.data?.transactions.filter((t) => t.id.toLowerCase().includes(q)) ?? [];
  const none = query.data?.restricted ? "No open transactions that you may see" : "No open transactions";
  const details = (t: Transaction) => (
    <button type="button" class="small" aria-label={`Details of ${t.id}`} aria-haspopup="dialog" onClick={() => choose(t)}>
      Details
    </button>
  );
  return (
    <Card title="Open transactions" command={cli("transaction list", [], { open: true })}>
      {query.data?.restricted && <p class="muted">Ids on which you lack the permission transaction are not listed.</p>}
      <Loaded query={query}>
        {() =>
          rows.length === 0 ? (
            <Empty title={q ? "No open transaction matches" : none} />
          ) : (
            <PagedTable
              label="Open transactions"
              route="consumers"
              params={params}
              param="transactions"
              noun="transaction"
              rows={rows}
              rowKey={(t) => t.id}
              columns={[
                { title: "Transactional id", cell: (t) => <strong class="wrap name">{t.id}</strong> },
                { title: "State", cell: state },
                { title: "Began", right: true, cell: (t) => moment(t.beganMicros) },
                { title: "Open for", right: true, cell: (t) => duration(Math.max(Date.now() * 1000 - Number(t.beganMicros), 0)) },
                { title: "Timeout", right: true, cell: (t) => duration(t.timeoutMicros) },
                { title: "Actions", right: true, cell: details },
              ]}
            />
          )
        }
      </Loaded>
      {chosen && <TransactionDialog chosen={chosen} reload={query.reload} onClose={() => choose(undefined)} />}
    </Card>
  );
}

function TransactionDialog({ chosen, reload, onClose }: { chosen: Transaction; reload: () => void; onClose: () => void }) {
  const { id, beganMicros } = chosen;
  const cli = useCli();
  const query = useQuery(useCallback((signal) => getTransaction(id, signal), [id]));
  const ended = "This transaction has ended.";

  async function submit() {
    // The producer may have begun its next one.
    if ((await getTransaction(id)).beganMicros !== beganMicros) throw new Error(ended);
    await abortTransaction(id);
    reload();
  }
  return (
    <Dialog
      title={`Transaction of ${id}`}
      verb="Abort transaction"
      dismiss="Close"
      danger
      disabled={query.data?.state !== "Ongoing" || query.data.beganMicros !== beganMicros}
      command={cli("transaction abort", [id])}
      submit={submit}
      onClose={onClose}
    >
      <Loaded query={query}>
        {(t) =>
          t.beganMicros !== beganMicros ? (
            <p>{ended}</p>
          ) : (
            <>
              <Facts
                items={{
                  State: state(t),
                  Began: moment(t.beganMicros),
                  Producer: `${t.producerId}, epoch ${t.epoch}`,
                  Logs: t.logs.join(", "),
                  "Group offsets": t.offsets ? "yes" : "no",
                }}
              />
              <Notice tone="warn">
                Readers of committed records wait for it. An abort discards its records, and its producer gets an error.
              </Notice>
            </>
          )
        }
      </Loaded>
    </Dialog>
  );
}
