import type { JournalBucket } from "../../api/cluster";
import { Badge, Card } from "../../components/layout";
import { Table } from "../../components/table";
import { count, dollars } from "../../lib/format";
import { useCli } from "../../session";

export function JournalBuckets({ buckets }: { buckets: JournalBucket[] }) {
  const cli = useCli();
  return (
    <Card title="Journal buckets" command={cli("status")}>
      <Table
        label="Journal buckets"
        rows={buckets}
        rowKey={(b) => `${b.node} ${b.url}`}
        columns={[
          { title: "Node", cell: (b) => b.node },
          { title: "Bucket", cell: (b) => <code>{b.url}</code> },
          { title: "State", cell: (b) => <State problem={b.problem} /> },
          { title: "Requests an hour", right: true, cell: (b) => count(b.requestsPerHour) },
          { title: "A month", right: true, cell: (b) => dollars(b.requestDollarsPerMonth) },
        ]}
      />
    </Card>
  );
}

function State({ problem }: { problem: string }) {
  if (!problem) return <>works</>;
  return (
    <>
      <Badge tone="bad">unusable</Badge> <small>{problem}</small>
    </>
  );
}
