// A warning stands beside a lag, never in its place.

import type { Group } from "../api/consumers";
import type { Cursor } from "../api/logs";
import { plural } from "../lib/format";
import { Badge } from "./layout";

export function Lag({ cursor, known = true }: { cursor: Cursor; known?: boolean }) {
  if (known && !cursor.trimmed && cursor.lag === "0") return <Badge tone="good">up to date</Badge>;
  return (
    <span class="lag">
      {cursor.trimmed && <Badge tone="bad">its entries were trimmed</Badge>}
      {known ? plural(cursor.lag, "entry", "entries") : <Badge tone="warn">its log does not answer</Badge>}
    </span>
  );
}

export function GroupLag({
  lag,
  trimmed,
  unanswered,
  uncommitted,
  hiddenTopics = 0,
}: Pick<Group, "lag" | "trimmed" | "unanswered" | "uncommitted"> & { hiddenTopics?: number }) {
  if (lag === "0" && trimmed + unanswered + uncommitted + hiddenTopics === 0) return <Badge tone="good">up to date</Badge>;
  return (
    <span class="lag">
      {trimmed > 0 && <Badge tone="bad">unread records were trimmed</Badge>}
      {unanswered > 0 && <Badge tone="warn">no answer from {plural(unanswered, "partition")}</Badge>}
      {uncommitted > 0 && <Badge tone="warn">no commit in {plural(uncommitted, "partition")}</Badge>}
      {hiddenTopics > 0 && <Badge tone="warn">no permission on {plural(hiddenTopics, "topic")}</Badge>}
      {lag !== "0" && (unanswered + hiddenTopics > 0 ? "at least " : "") + plural(lag, "record")}
    </span>
  );
}
