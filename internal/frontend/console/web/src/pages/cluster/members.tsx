import type { Member, Node, Overview } from "../../api/cluster";
import { Badge, Card } from "../../components/layout";
import { memberColumns, Writes } from "../../components/member-columns";
import { Table } from "../../components/table";
import { count, duration } from "../../lib/format";
import { useCli, useIdentity } from "../../session";
import { DrainButton } from "./drain";

export function Members({ overview, onChange }: { overview: Overview; onChange: () => void }) {
  const members = overview.nodes;
  const { admin } = useIdentity();
  const cli = useCli();
  function drain(member: Member) {
    const hasTaker = members.some((other) => other !== member && other.state === "serving");
    return <DrainButton node={member.node} hasTaker={hasTaker} onChange={onChange} />;
  }
  return (
    <Card title="Members" command={cli("cluster nodes")}>
      <Table
        label="Members"
        rows={members}
        rowKey={(m) => m.node.nodeId}
        columns={[
          ...memberColumns,
          { title: "Lease", cell: (m) => <Lease node={m.node} /> },
          { title: "Writes", cell: (m) => <Writes overview={overview} node={m.node} /> },
          { title: "Address", cell: (m) => <code>{m.node.grpcAddr}</code> },
          members.some((m) => m.node.zone) && { title: "Zone", cell: (m) => m.node.zone || "–" },
          { title: "Version", cell: (m) => m.node.version },
          { title: "Raft lag", right: true, cell: (m) => (m.node.role ? count(m.node.trails) : "–") },
          admin && { title: "Actions", right: true, cell: drain },
        ]}
      />
    </Card>
  );
}

function Lease({ node }: { node: Node }) {
  if (!node.role) return <>unknown</>;
  if (!node.leaseHeld) return <Badge tone="bad">none</Badge>;
  if (node.leaseAgeMicros === "0") return <>held</>; // a single node renews nothing
  return (
    <>
      held <small>renewed {duration(Math.round(Number(node.leaseAgeMicros) / 1000) * 1000)} ago</small>
    </>
  );
}
