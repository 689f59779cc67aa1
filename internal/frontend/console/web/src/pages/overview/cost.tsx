import { useState } from "preact/hooks";
import { getUsage, type Overview, type Usage } from "../../api/cluster";
import { Card, Facts } from "../../components/layout";
import { Notice } from "../../components/states";
import { useAction } from "../../hooks/use-action";
import { count, dollars, moment, plural, size } from "../../lib/format";
import { sentence } from "../../lib/sentence";
import { useCli, useIdentity } from "../../session";

export function Cost({ overview: { cost, bucket, journalBuckets } }: { overview: Overview }) {
  const { admin } = useIdentity();
  const cli = useCli();
  const [usage, setUsage] = useState<Usage & { micros: number }>();
  const { busy, error, run } = useAction();

  async function measureStorage() {
    const micros = Date.now() * 1000;
    setUsage({ ...(await getUsage()), micros });
  }

  // Listing the bucket costs requests itself, so it waits for a click.
  const measure = admin && (
    <button type="button" class="small" aria-busy={busy} onClick={() => run(measureStorage)}>
      {busy && <span class="spinner" />}
      Measure storage
    </button>
  );
  return (
    <Card title="Monthly cost" actions={measure} command={cli(admin ? "du" : "status")}>
      {error && <Notice tone="bad">{error.message}</Notice>}
      {usage?.skipped.map((text) => (
        <Notice key={text} tone="warn">
          {sentence(`Left out: ${text}`)}
        </Notice>
      ))}
      <Facts
        items={{
          Requests: `${dollars(cost.requestDollarsPerMonth)} for ${count(cost.requestsPerHour)} an hour, the average of the last hour`,
          "Journal buckets":
            journalBuckets &&
            `${dollars(journalBuckets.reduce((sum, b) => sum + b.requestDollarsPerMonth, 0))} of that, at their own prices`,
          Storage: usage
            ? `${dollars(usage.storageDollarsPerMonth)} for ${size(usage.bytes)} in ${plural(usage.objects, "object")}; ${size(usage.reclaimableBytes)} can be freed`
            : "Not measured, because that lists the whole bucket",
          Measured: usage && moment(usage.micros),
          Trash: usage && `${size(usage.trashBytes)} of that is kept only for the trash`,
          Total: usage && <strong>{dollars(cost.requestDollarsPerMonth + usage.storageDollarsPerMonth)}</strong>,
          Prices: cost.assumed ? `${cost.prices}, for comparison: this bucket has no list prices` : cost.prices,
          Bucket: <code>{bucket}</code>,
        }}
      />
    </Card>
  );
}
