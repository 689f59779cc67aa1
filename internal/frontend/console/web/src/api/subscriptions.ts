// The messages are those of rpc/proto/wpd/log/v1/subscription.proto.

import { hasReason } from "./errors";
import { call } from "./transport";

/** It has either a log or a prefix. */
export interface SubscriptionRef {
  name: string;
  log: string;
  prefix: string;
  id?: string;
}

export interface StuckEntry {
  log: string;
  logId: string;
  lsn: string;
  timeMicros: string;
  attempts: number;
  error: string;
  /** 0 while a worker has it. */
  retryAtMicros: string;
}

export interface Subscription {
  ref: Required<SubscriptionRef>;
  config: { order: string; maxAttempts: number; deadLetters: string };
  createdMicros: string;
  leased: string;
  stuck: string;
  backlog: string;
  /** There may be more entries than the backlog counts. */
  unread: boolean;
  oldestMicros: string;
  waiting: string;
  warning: string;
  deadLettered: string;
  skipped: string;
  deletedLogs: string;
  /** Empty in a list. */
  stuckEntries: StuckEntry[];
}

const service = "wpd.log.v1.SubscriptionService/";

/** Bounds what a page polls. */
const listedMax = 2000;

interface Listed {
  subscriptions: Subscription[];
  /** There may be further ones. */
  cut: boolean;
}

export async function listSubscriptions(signal: AbortSignal): Promise<Listed> {
  const subscriptions: Subscription[] = [];
  let after = "";
  try {
    do {
      const page = await call<{ subscriptions: Subscription[]; next: string }>(
        service + "ListSubscriptions",
        { after },
        { signal },
      );
      subscriptions.push(...page.subscriptions);
      after = page.next;
    } while (after && subscriptions.length < listedMax);
  } catch (error) {
    // A cluster that is not upgraded yet has none.
    if (!hasReason(error, "LEVEL")) throw error;
  }
  return { subscriptions, cut: after !== "" };
}

export const getSubscription = async (subscription: SubscriptionRef, signal: AbortSignal) =>
  (await call<{ subscription: Subscription }>(service + "GetSubscription", { subscription }, { signal })).subscription;

/** The id keeps it from acting on a later subscription of the same name. */
export const skipEntry = (subscription: Required<SubscriptionRef>, { logId, lsn }: StuckEntry) =>
  call(service + "SkipEntry", { subscription, logId, lsn });
