import { useState } from "preact/hooks";
import { withoutStates, type Member, type Overview, type Point } from "../../api/cluster";
import { Chart, type ChartSpec } from "../../components/chart";
import { Card, PageHeader, Tile } from "../../components/layout";
import { memberColumns, Writes } from "../../components/member-columns";
import { Loaded, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { useQuery } from "../../hooks/use-query";
import { compact, count, dollars, duration, plural, size } from "../../lib/format";
import { sentence } from "../../lib/sentence";
import { useCli } from "../../session";
import { Backup } from "./backup";
import { Cost } from "./cost";
import { overviewLoader } from "./history";

const perSecond = (n: number) => `${compact(n)}/s`;
const bytesPerSecond = (n: number) => `${size(n)}/s`;

const charts: ChartSpec<Point>[] = [
  { title: "Appends", series: { entries: (p) => p.entriesPerSecond }, format: perSecond },
  {
    title: "Bytes",
    series: { appended: (p) => p.bytesPerSecond, read: (p) => p.readBytesPerSecond },
    format: bytesPerSecond,
    binary: true,
  },
  {
    title: "Append latency",
    series: { p50: (p) => p.ackP50Ms, p99: (p) => p.ackP99Ms },
    format: (ms) => (ms === 0 ? "0" : duration(ms * 1000)),
  },
  {
    title: "Store requests",
    series: { creates: (p) => p.createsPerSecond, other: (p) => Math.max(p.requestsPerSecond - p.createsPerSecond, 0) },
    format: perSecond,
  },
];

const healths = { ok: ["good", "Healthy"], warning: ["warn", "Warning"], critical: ["bad", "Critical"] } as const;

export function OverviewPage() {
  const [load] = useState(overviewLoader);
  const query = useQuery(load, 2000);
  return (
    <>
      <PageHeader title="Overview" />
      <Loaded query={query}>
        {(overview) => (
          <>
            <Summary overview={overview} stale={query.error !== undefined} />
            {overview.problems.length > 0 && (
              <Card title="Problems">
                {overview.problems.map(({ severity, node, text }) => (
                  <Notice key={node + text} tone={severity === "critical" ? "bad" : "warn"}>
                    {sentence(text)}
                  </Notice>
                ))}
              </Card>
            )}
            <div class="columns">
              {charts.map((spec) => (
                <Chart key={spec.title} spec={spec} history={overview.history} />
              ))}
            </div>
            <Nodes overview={query.error ? withoutStates(overview) : overview} />
            {overview.lastBackup && <Backup backup={overview.lastBackup} />}
            <Cost overview={overview} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Summary({ overview, stale }: { overview: Overview; stale: boolean }) {
  const { cluster, nodes, problems, cost, logCounts } = overview;
  const [tone, health] = stale ? ["plain", "Unknown"] : healths[overview.health];
  const found = problems.length > 0 ? plural(problems.length, "problem") : "No problems";
  const leader = cluster.leaderNodeId ? `The leader is ${cluster.leaderNodeId}` : "There is no leader";
  return (
    <dl class="tiles">
      <Tile name="Health" note={stale ? "No current answer" : found}>
        <span class={`dot ${tone}`}>{health}</span>
      </Tile>
      <Tile name="Nodes serving" note={stale ? undefined : leader}>
        {stale ? "?" : nodes.filter((member) => member.state === "serving").length} of {nodes.length}
      </Tile>
      <Tile
        name="Logs"
        note={
          Number(cluster.logs) > logCounts.listed
            ? `${count(cluster.logs)} counting each partition`
            : plural(cluster.chainsOpen, "open chain")
        }
      >
        {count(logCounts.listed)}
      </Tile>
      <Tile name="Monthly cost" note={cost.assumed ? "Of requests, on S3" : "Of requests"}>
        {dollars(cost.requestDollarsPerMonth)}
      </Tile>
    </dl>
  );
}

function Nodes({ overview }: { overview: Overview }) {
  const cli = useCli();
  const ifReached = (cell: (member: Member) => string) => (member: Member) =>
    member.state === "unreachable" || member.state === "unknown" ? "–" : cell(member);
  return (
    <Card title="Nodes" command={cli("cluster nodes")}>
      <Table
        label="Nodes"
        rows={overview.nodes}
        rowKey={(m) => m.node.nodeId}
        columns={[
          ...memberColumns,
          { title: "Writes", right: true, cell: (m) => <Writes overview={overview} node={m.node} /> },
          { title: "Entries", right: true, cell: ifReached((m) => perSecond(m.now?.entriesPerSecond ?? 0)) },
          { title: "Bytes", right: true, cell: ifReached((m) => bytesPerSecond(m.now?.bytesPerSecond ?? 0)) },
          { title: "CPU", right: true, cell: ifReached((m) => `${count(m.cpuPercent)} %`) },
          { title: "Memory", right: true, cell: ifReached((m) => size(m.rssBytes)) },
          { title: "Uptime", right: true, cell: ifReached((m) => duration(m.uptimeSeconds * 1e6)) },
        ]}
      />
    </Card>
  );
}
