import type { Member, Node } from "../../api/cluster";
import { Badge, Card } from "../../components/layout";
import { memberColumns } from "../../components/member-columns";
import { Table } from "../../components/table";
import { count, duration, plural } from "../../lib/format";
import { href } from "../../lib/route";
import { useCli, useIdentity } from "../../session";
import { DrainButton } from "./drain";

export function Members({ members, onChange }: { members: Member[]; onChange: () => void }) {
  const { admin } = useIdentity();
  const cli = useCli();
  return (
    <Card title="Members" command={cli("cluster nodes")}>
      <Table
        label="Members"
        rows={members}
        rowKey={(m) => m.node.nodeId}
        columns={[
          ...memberColumns,
          { title: "Lease", cell: (m) => <Lease node={m.node} /> },
          { title: "Writes", cell: (m) => <Writes node={m.node} /> },
          { title: "Address", cell: (m) => <code>{m.node.grpcAddr}</code> },
          members.some((m) => m.node.zone) && { title: "Zone", cell: (m) => m.node.zone || "–" },
          { title: "Version", cell: (m) => m.node.version },
          { title: "Raft lag", right: true, cell: (m) => (m.node.role ? count(m.node.trails) : "–") },
          admin && { title: "Actions", right: true, cell: (m) => <DrainButton node={m.node} onChange={onChange} /> },
        ]}
      />
    </Card>
  );
}

function Writes({ node }: { node: Node }) {
  if (!node.role) return <>unknown</>; // the leader counts them, and none has answered
  return <a href={href("logs", { writer: node.nodeId })}>{plural(node.logs, "log")}</a>;
}

function Lease({ node }: { node: Node }) {
  if (!node.role) return <>unknown</>;
  if (!node.leaseHeld) return <Badge tone="bad">none</Badge>;
  return (
    <>
      held <small>renewed {duration(Math.round(Number(node.leaseAgeMicros) / 1000) * 1000)} ago</small>
    </>
  );
}
