import type { Member } from "../api/cluster";
import { Badge, type Tone } from "./layout";
import type { Column } from "./table";

const tones: Record<Member["state"], Tone> = {
  serving: "good",
  draining: "warn",
  refusing: "warn",
  failed: "bad",
  unreachable: "bad",
};

/** The first columns of a table of nodes. */
export const memberColumns: Column<Member>[] = [
  { title: "Node", cell: ({ node }) => <strong>{node.nodeId}</strong> },
  { title: "State", cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
  { title: "Role", cell: ({ node }) => (node.role === "leader" ? <Badge tone="accent">leader</Badge> : node.role || "unknown") },
];
