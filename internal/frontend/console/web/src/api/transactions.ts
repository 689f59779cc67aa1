// The messages are those of rpc/proto/wpd/log/v1/transaction.proto.

import { call } from "./transport";

export interface Transaction {
  id: string;
  state: string;
  producerId: string;
  epoch: number;
  timeoutMicros: string;
  beganMicros: string;
  /** Empty in a list. */
  logs: string[];
  offsets: boolean;
  problem: string;
}

const transactions = "wpd.log.v1.TransactionService/";

/** The oldest first. */
export async function listOpenTransactions(signal: AbortSignal): Promise<Transaction[]> {
  const all: Transaction[] = [];
  for (let more = true; more;) {
    const request = { open: true, after: all.at(-1)?.id };
    const page = await call<{ transactions: Transaction[]; more: boolean }>(transactions + "ListTransactions", request, {
      signal,
    });
    all.push(...page.transactions);
    more = page.more;
  }
  return all.sort((a, b) => Number(a.beganMicros) - Number(b.beganMicros));
}

export const getTransaction = async (id: string, signal?: AbortSignal) =>
  (await call<{ transaction: Transaction }>(transactions + "GetTransaction", { id }, { signal })).transaction;

export const abortTransaction = (id: string) => call(transactions + "AbortTransaction", { id });
