import type { Member, Node, Overview } from "../api/cluster";
import { plural } from "../lib/format";
import { href } from "../lib/route";
import { Badge, type Tone } from "./layout";
import type { Column } from "./table";

const tones: Record<Member["state"], Tone> = {
  serving: "good",
  draining: "warn",
  refusing: "warn",
  sick: "bad",
  failed: "bad",
  unreachable: "bad",
  unknown: "plain",
};

/** The first columns of a table of nodes. */
export const memberColumns: Column<Member>[] = [
  { title: "Node", cell: ({ node }) => <strong>{node.nodeId}</strong> },
  { title: "State", cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { title: "Role", cell: ({ node }) => (node.role === "leader" ? <Badge tone="accent">leader</Badge> : node.role || "unknown") },
];

/** Counts the rows of the list that it links to, where each partition is one. */
export function Writes({ overview: { logCounts, cluster }, node }: { overview: Overview; node: Node }) {
  if (!node.role) return <>unknown</>; // without a leader, this node's metadata may be old
  const n = new Map(Object.entries(logCounts.byWriter)).get(node.nodeId) ?? 0;
  const text = Number(cluster.logs) > logCounts.listed ? plural(n, "log or partition", "logs and partitions") : plural(n, "log");
  return <a href={href("logs", { writer: node.nodeId })}>{text}</a>;
}
