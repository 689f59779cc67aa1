import type { Subscription, SubscriptionRef } from "../../api/subscriptions";
import { count, duration } from "../../lib/format";
import { href } from "../../lib/route";

/** A prefix is written as in a grant. No log's name has a star. */
export const sourceOf = ({ log, prefix }: SubscriptionRef) => (prefix ? `${prefix}*` : log);

export const subscriptionHref = ({ name, log, prefix }: SubscriptionRef) => href("subscription", { name, log, prefix });

/** The arguments that name a subscription in a command, which also needs the flag prefix. */
export const argumentsOf = ({ name, log }: SubscriptionRef) => (log ? [log, name] : [name]);

export const backlogHint = "LSNs that are not done. For a prefix, those that the subscription has not read yet are not counted";

export const backlogOf = ({ backlog, unread }: Subscription) => (unread ? `at least ${count(backlog)}` : count(backlog));

/** The age of the oldest entry that is not done, in whole seconds. The browser's clock may be behind the node's. */
export function ageOf({ oldestMicros }: Subscription): string {
  if (oldestMicros === "0") return "–";
  const seconds = Math.floor(Date.now() / 1000 - Number(oldestMicros) / 1e6);
  return seconds < 1 ? "< 1 s" : duration(seconds * 1e6);
}

/** Puts first the subscription whose oldest entry is the oldest, and last those that have none. */
export function byAge(a: Subscription, b: Subscription): number {
  const oldest = (s: Subscription) => Number(s.oldestMicros) || Number.MAX_SAFE_INTEGER;
  return oldest(a) - oldest(b);
}
