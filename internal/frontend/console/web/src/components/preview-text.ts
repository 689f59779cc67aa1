// The parts of a preview's notice that follow from the node's answer alone.

import type { Preview, Tightening } from "../api/preview";
import { count, durationInWords } from "../lib/format";

/** How many groups and cursors, and how many items of the trash, a notice names. */
export const namedMax = 10;

/** For example "a tombstone age of 1 hour". */
export function compactionCauses({ compaction, minLagMicros, tombstoneAgeMicros }: Tightening): string[] {
  if (!compaction) return [];
  const causes: string[] = [];
  if (minLagMicros === "0") causes.push("no minimum lag");
  else if (minLagMicros !== undefined) causes.push(`a minimum lag of ${durationInWords(minLagMicros)}`);
  if (tombstoneAgeMicros !== undefined) causes.push(`a tombstone age of ${durationInWords(tombstoneAgeMicros)}`);
  return causes.length > 0 ? causes : ["compaction by key"];
}

export function trashLines({ purged, morePurged }: Pick<Preview, "purged" | "morePurged">): string[] {
  const lines = purged.slice(0, namedMax).map(({ id, name, needsKey }) => {
    const why = needsKey ? "it needs the key" : "your token's share of the trash is full";
    return `The trash loses item ${id} of ${name} for ever: ${why}.`;
  });
  const more = purged.length - lines.length + morePurged;
  return more > 0 ? [...lines, `Further items that the trash loses for ever: ${count(more)}.`] : lines;
}
