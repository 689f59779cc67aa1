import type { Member } from "../api/cluster";
import { Badge, type Tone } from "./layout";

const tones: Record<Member["state"], Tone> = {
  serving: "good",
  draining: "warn",
  refusing: "warn",
  failed: "bad",
  unreachable: "bad",
};

export function NodeState({ member }: { member: Member }) {
  return <Badge tone={tones[member.state]}>{member.state}</Badge>;
}

export function NodeRole({ member }: { member: Member }) {
  const { role } = member.node;
  return role === "leader" ? <Badge tone="accent">leader</Badge> : <>{role || "unknown"}</>;
}
