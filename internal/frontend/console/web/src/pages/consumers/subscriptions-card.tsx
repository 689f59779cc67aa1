import { listSubscriptions, type Subscription } from "../../api/subscriptions";
import { Badge, Card } from "../../components/layout";
import { PagedTable } from "../../components/paged-table";
import { Empty, Loaded, Notice } from "../../components/states";
import { useQuery } from "../../hooks/use-query";
import { count } from "../../lib/format";
import { searchOf, type Params } from "../../lib/route";
import { sentence } from "../../lib/sentence";
import { useCli } from "../../session";
import { ageOf, backlogHint, backlogOf, byAge, sourceOf, subscriptionHref } from "../subscription/model";

function state({ waiting, warning }: Subscription) {
  if (!waiting && !warning) return "–";
  return (
    <>
      <Badge tone="warn">{waiting ? "waiting" : "warning"}</Badge>
      <small class="wrap">{sentence(waiting || warning)}</small>
    </>
  );
}

/** It is left out while there is nothing to say, because many clusters have no subscriptions. */
export function SubscriptionsCard({ params }: { params: Params }) {
  const cli = useCli();
  const query = useQuery(listSubscriptions);
  const q = searchOf(params).toLowerCase();
  const all = query.data?.subscriptions ?? [];
  const rows = all.filter(({ ref }) => [ref.name, sourceOf(ref)].some((text) => text.toLowerCase().includes(q))).sort(byAge);
  if (!query.error && all.length === 0) return null;
  return (
    <Card title="Subscriptions" command={cli("subscription list")}>
      <Loaded query={query}>
        {({ cut }) => (
          <>
            {cut && <Notice tone="warn">This page shows and searches only the first {count(all.length)} subscriptions.</Notice>}
            {rows.length === 0 ? (
              <Empty title={q ? "No subscription matches" : "No subscriptions"} />
            ) : (
              <SubscriptionTable rows={rows} params={params} />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function SubscriptionTable({ rows, params }: { rows: Subscription[]; params: Params }) {
  return (
    <PagedTable
      label="Subscriptions"
      route="consumers"
      params={params}
      param="subscriptions"
      noun="subscription"
      rows={rows}
      rowKey={(s) => s.ref.id}
      columns={[
        { title: "Subscription", cell: (s) => <a href={subscriptionHref(s.ref)}>{s.ref.name}</a> },
        { title: "Source", cell: (s) => sourceOf(s.ref) },
        { title: "Backlog", hint: backlogHint, right: true, cell: backlogOf },
        { title: "Oldest entry", hint: "The age of the oldest entry that is not done", right: true, cell: ageOf },
        {
          title: "Stuck",
          hint: "Entries whose last attempt has failed, or that cannot be read",
          right: true,
          cell: (s) => (s.stuck === "0" ? "0" : <Badge tone="bad">{count(s.stuck)}</Badge>),
        },
        { title: "Notice", cell: state },
      ]}
    />
  );
}
