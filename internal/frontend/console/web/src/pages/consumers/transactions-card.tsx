import { useCallback, useState } from "preact/hooks";
import { getTransaction, listOpenTransactions, transactionAbort, type Transaction } from "../../api/transactions";
import { Dialog } from "../../components/dialog";
import { DialogButton } from "../../components/dialog-host";
import { Badge, Card, Facts } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Empty, Loaded, Notice } from "../../components/states";
import { usePreview } from "../../hooks/use-preview";
import { useQuery } from "../../hooks/use-query";
import { duration, moment } from "../../lib/format";
import { searchOf, type Params } from "../../lib/route";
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
  const q = searchOf(params).toLowerCase();
  const rows = query.data?.transactions.filter((t) => t.id.toLowerCase().includes(q)) ?? [];
  const none = query.data?.restricted ? "No open transactions that you may see" : "No open transactions";
  const details = (t: Transaction) => (
    <DialogButton class="small" label="Details" name={`Details of ${t.id}`}>
      {(close) => <TransactionDialog chosen={t} reload={query.reload} onClose={close} />}
    </DialogButton>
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
    </Card>
  );
}

function TransactionDialog({ chosen, reload, onClose }: { chosen: Transaction; reload: () => void; onClose: () => void }) {
  const [{ id, beganMicros }] = useState(chosen); // the producer may begin its next one
  const cli = useCli();
  const query = useQuery(useCallback((signal) => getTransaction(id, signal), [id]));
  const preview = usePreview(transactionAbort(id));
  const isOpen = (t?: Transaction) => t?.state === "Ongoing" && t.beganMicros === beganMicros;
  return (
    <Dialog
      title={`Transaction of ${id}`}
      verb="Abort transaction"
      dismiss="Close"
      danger
      disabled={!isOpen(query.data) || !isOpen(preview.view)}
      preview={preview}
      command={cli("transaction abort", [id])}
      submit={() => preview.confirm().then(reload)}
      onClose={onClose}
    >
      <Loaded query={query}>
        {(t) =>
          t.beganMicros !== beganMicros ? (
            <p>This transaction has ended.</p>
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
