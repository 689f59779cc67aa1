import { useCallback } from "preact/hooks";
import { hasReason } from "../../api/errors";
import { whoAmI } from "../../api/identity";
import { getSubscription, type Subscription } from "../../api/subscriptions";
import { Card, Facts, PageHeader } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { useQuery } from "../../hooks/use-query";
import { count, moment, plural } from "../../lib/format";
import { href, logHref, type Params } from "../../lib/route";
import { sentence } from "../../lib/sentence";
import { useCli } from "../../session";
import { ageOf, argumentsOf, backlogOf, sourceOf } from "./model";
import { StuckCard } from "./stuck-card";

const orders: Record<string, string> = { ORDER_LOG: "by log", ORDER_KEY: "by key", ORDER_NONE: "none" };

export function SubscriptionPage({ name, params }: { name: string; params: Params }) {
  const { log = "", prefix = "" } = params;
  const query = useQuery(
    useCallback(
      (signal) => {
        const ref = { name, log, prefix };
        // Only a grant on the whole prefix covers a name with a star.
        return Promise.all([getSubscription(ref, signal), whoAmI({ signal }, sourceOf(ref))]);
      },
      [name, log, prefix],
    ),
  );
  return (
    <>
      <PageHeader title={name}>
        <span>A subscription of {prefix ? `all logs under ${prefix}` : <a href={logHref(log)}>{log}</a>}</span>
      </PageHeader>
      {hasReason(query.error, "NOT_FOUND") ? (
        <div class="card">
          <Empty title="There is no such subscription">
            It or its log may have been deleted. <a href={href("consumers")}>Go to the consumers</a>
          </Empty>
        </div>
      ) : (
        <Loaded query={query}>
          {([subscription, { can }]) => (
            <>
              {subscription.waiting && <Notice tone="warn">It cannot read on. {sentence(subscription.waiting)}</Notice>}
              {subscription.warning && <Notice tone="warn">{sentence(subscription.warning)}</Notice>}
              <StateCard subscription={subscription} />
              <StuckCard
                subscription={subscription}
                maySkip={can.includes("read") && can.includes("cursor")}
                params={params}
                reload={query.reload}
              />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}

function StateCard({ subscription: s }: { subscription: Subscription }) {
  const cli = useCli();
  const { order, maxAttempts, deadLetters } = s.config;
  const unlessZero = (n: string) => n !== "0" && count(n);
  return (
    <Card title="State" command={cli("subscription show", argumentsOf(s.ref), { prefix: s.ref.prefix })}>
      <Facts
        items={{
          Backlog: backlogOf(s),
          "Oldest entry": ageOf(s),
          "Deliveries at workers": count(s.leased),
          Order: orders[order] ?? order,
          "Dead letters": deadLetters && (
            <>
              to <a href={logHref(deadLetters)}>{deadLetters}</a> after {plural(maxAttempts, "attempt")}
            </>
          ),
          "Moved to dead letters": unlessZero(s.deadLettered),
          Skipped: unlessZero(s.skipped),
          "Logs deleted with a backlog": unlessZero(s.deletedLogs),
          Created: moment(s.createdMicros),
        }}
      />
    </Card>
  );
}
