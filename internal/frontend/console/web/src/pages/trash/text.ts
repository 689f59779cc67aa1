import type { TrashItem } from "../../api/trash";
import { durationInWords, moment, size } from "../../lib/format";

const changes = new Map([
  ["deleted", "its deletion"],
  ["trimmed", "the trim"],
  ["retention", "the change of retention"],
  ["compaction", "the start of compaction"],
]);

/** Tells the states of one name apart: "before the trim at 2026-01-31 15:04:05". */
export function stateText(item: TrashItem): string {
  return `before ${changes.get(item.reason) ?? "the change"} at ${moment(item.timeMicros)}`;
}

/** The settings that released entries before the change, and that a restore brings back. */
export function limitsText({ config }: TrashItem): string {
  const { retentionAgeMicros = "0", retentionBytes = "0", compaction } = config ?? {};
  const limits = [
    durationInWords(retentionAgeMicros),
    retentionBytes !== "0" && size(retentionBytes),
    compaction?.enabled && "compacted",
  ];
  return limits.filter(Boolean).join(", ") || "none";
}
