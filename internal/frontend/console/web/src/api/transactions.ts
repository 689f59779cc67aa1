// The messages are those of rpc/proto/wpd/log/v1/transaction.proto.

import type { Change } from "./preview";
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

interface Listed {
  transactions: Transaction[];
  /** The user's permissions do not cover all ids. */
  restricted: boolean;
}

/** The oldest first. */
export async function listOpenTransactions(signal: AbortSignal): Promise<Listed> {
  const all: Transaction[] = [];
  let restricted = false;
  for (let more = true; more;) {
    const request = { open: true, after: all.at(-1)?.id };
    const page = await call<Listed & { more: boolean }>(transactions + "ListTransactions", request, {
      signal,
    });
    all.push(...page.transactions);
    more = page.more;
    restricted = page.restricted;
  }
  return { transactions: all.sort((a, b) => Number(a.beganMicros) - Number(b.beganMicros)), restricted };
}

export const getTransaction = async (id: string, signal?: AbortSignal) =>
  (await call<{ transaction: Transaction }>(transactions + "GetTransaction", { id }, { signal })).transaction;

export const transactionAbort = (id: string): Change<Transaction> => ({
  method: transactions + "AbortTransaction",
  request: { id },
});
