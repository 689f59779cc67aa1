// The parts of a preview's notice that follow from the node's answer alone.

import type { OtherKey, Preview, Tightening } from "../api/preview";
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

/** Says that a log which lives on frees no space while it has the item that the change makes. */
export function spaceText({ undoMicros }: Pick<Preview, "undoMicros">): string {
  if (undoMicros === "0") return "";
  return `For ${durationInWords(undoMicros)}, the trash also keeps what retention and cleaning remove, so they free no space until you purge the item.`;
}

function keyAdvice({ id, createdFor, foreign, inUse, usedBy }: OtherKey): string {
  if (foreign) return "it is not in this key store, so erase it at the cluster that was backed up";
  if (inUse) return `${usedBy || "a log that your token may not see"} uses it`;
  return `${createdFor && `it was made for ${createdFor}, and `}wpd key erase ${id} destroys it`;
}

/** Says what stays readable after an erasure. */
export function unerasedLines(
  noun: "log" | "topic",
  { unerasedBeforeLsn, otherKeys, otherKeysUnknown }: Pick<Preview, "unerasedBeforeLsn" | "otherKeys" | "otherKeysUnknown">,
): string[] {
  const lines = otherKeys.map(
    (key) => `Key ${key.id} is not destroyed, and may still read entries that a restore or a fork has copied: ${keyAdvice(key)}.`,
  );
  if (unerasedBeforeLsn !== "0") {
    const shared = noun === "log" ? `The entries before LSN ${unerasedBeforeLsn}` : "Some records";
    lines.unshift(`${shared} are shared with the source of a fork, have another key or none, and are not erased.`);
  }
  if (otherKeysUnknown) lines.push(`Other copies of the entries may stay readable: ${otherKeysUnknown}`);
  return lines;
}
