// What the URL selects of a topic's records.

import { offsetAt, type Position, type RecordsQuery } from "../../api/topics";
import { decode, toText } from "../../lib/bytes";
import { parseTime } from "../../lib/position";
import { escaped, keyText, parseKey } from "../../lib/record";
import { expressionOf } from "../entries/filter";

/** Before and after are positions that the page buttons set. Without them and from, the page is the topic's last. */
export type Selection = Record<"partition" | "key" | "where" | "from" | "before" | "after", string> & { live: boolean };

export const isBackward = ({ from, after, live }: Selection) => live || !(from || after);

export const positionText = ({ timeMicros, partition, lsn }: Position, step = 0n) =>
  `${timeMicros}.${partition}.${BigInt(lsn) + step}`;

function parsePosition(text: string): Position {
  const [, timeMicros, partition, lsn] = /^(-?\d{1,18})\.(\d{1,4})\.(\d{1,19})$/.exec(text) ?? [];
  if (!timeMicros || !lsn) throw new Error(`The link has the position "${text}", which no page has. Go to the start or the end.`);
  return { timeMicros, partition: Number(partition), lsn };
}

function parseFrom(from: string, partition?: number): Position | undefined {
  if (from === "earliest") return undefined;
  if (!/^\d{1,18}$/.test(from)) return { timeMicros: String(parseTime("From", from, "an offset, ")), partition: 0, lsn: "0" };
  if (partition === undefined)
    throw new Error(`From is the offset ${from}, and each partition has its own. Name a partition too.`);
  return { timeMicros: "0", partition, lsn: String(BigInt(from) + 1n) };
}

export function queryOf(selection: Selection, onePartition: boolean): RecordsQuery {
  const { key, where, from, before, after, live } = selection;
  if (!/^\d{0,9}$/.test(selection.partition)) throw new Error(`Partition is "${selection.partition}"; want a number from 0.`);
  const partition = selection.partition ? Number(selection.partition) : undefined;
  const query = { partition, key: key ? parseKey(key) : undefined, where: expressionOf(where), backward: isBackward(selection) };
  if (live) return query;
  if (from) return { ...query, at: parseFrom(from, partition ?? (onePartition ? 0 : undefined)) };
  return after || before ? { ...query, at: parsePosition(after || before) } : query;
}

/** The CLI's filter for the same records. */
export function whereFlag({ key, where }: Selection): string {
  if (!key) return expressionOf(where);
  const bytes = decode(parseKey(key));
  const test = keyText(parseKey(key)).includes("\\x")
    ? `bytes(key) == b"${escaped(bytes)}"`
    : `key == ${JSON.stringify(toText(bytes))}`;
  return where ? `${test} && (${expressionOf(where)})` : test;
}

const utc = (micros: bigint) =>
  new Date(Number(micros / 1000n)).toISOString().replace("Z", `${String(micros % 1000n).padStart(3, "0")}Z`);

/** The CLI's flags for a page. Records of one batch have one time, so times may select more than the page has. */
export function rangeFlags(first: Position, last: Position, onePartition: boolean) {
  if (onePartition) return { from: offsetAt(first.lsn), to: last.lsn };
  return { from: utc(BigInt(first.timeMicros)), until: utc(BigInt(last.timeMicros) + 1n) };
}
