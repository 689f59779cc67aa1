// Puts a page of records together from the steps of a search, and extends it while it is live.

import { countNames } from "../../api/entries";
import type { Position, Range, RecordsPage, RecordsQuery, TopicRecord } from "../../api/topics";
import { emptyPage, liveRows, pageRows } from "../entries/reader";

const bytesMax = 16 << 20; // of base64
const gapsMax = 2048;

export type Read = (query: RecordsQuery) => Promise<RecordsPage>;

export interface Found extends RecordsPage {
  /** How often a live page has jumped to the end, because more had arrived than a page holds. */
  jumps?: number;
}

export const nothing: Found = { records: [], undecided: 0, counts: emptyPage().counts };

export function compare(a: Position, b: Position): number {
  return (
    Number(BigInt(a.timeMicros) - BigInt(b.timeMicros)) || a.partition - b.partition || Number(BigInt(a.lsn) - BigInt(b.lsn))
  );
}

export const lengthOf = (ranges: Range[] = []) => ranges.reduce((sum, { from, to }) => sum + BigInt(to) - BigInt(from), 0n);

/** Keeps the first records that fit, and at least one. */
function fit(records: TopicRecord[], rows: number, cutoff?: Position): Pick<Found, "records" | "cutoff"> {
  let bytes = 0;
  for (const [i, { data, headers, timeMicros, partition, lsn }] of records.entries()) {
    bytes += headers.reduce((sum, { key, value }) => sum + key.length + value.length, data.length);
    if (i === rows || (i > 0 && bytes > bytesMax))
      return { records: records.slice(0, i), cutoff: { timeMicros, partition, lsn } };
  }
  return { records, cutoff };
}

function addScan(a: Found, b: Found): Pick<Found, "counts" | "gaps" | "warnings"> {
  const counts = { ...a.counts };
  for (const name of countNames) counts[name] += b.counts[name];
  const gaps = [...(a.gaps ?? []), ...(b.gaps ?? [])].slice(-gapsMax);
  return { counts, gaps, warnings: b.counts.scanned > a.counts.scanned ? b.warnings : a.warnings };
}

/** Yields the page after each step. It is complete once it has no rest. */
export async function* search(read: Read, query: RecordsQuery): AsyncGenerator<Found> {
  const order = (a: Position, b: Position) => (query.backward ? compare(b, a) : compare(a, b));
  let page = await read(query);
  yield page;
  while (page.rest) {
    const step = await read({ ...query, since: undefined, rest: page.rest, cutoff: page.cutoff, incarnation: page.incarnation });
    const { cutoff, rest } = step;
    const records = [...page.records, ...step.records].filter((record) => !cutoff || order(record, cutoff) < 0).sort(order);
    page = { ...page, rest, ...fit(records, pageRows, cutoff), ...addScan(page, step) };
    yield page;
  }
}

/**
 * Adds what has arrived since a page's ends. Both have the newest record first. The rows stay in the order
 * of their arrival, so that a transaction that commits late is seen. If not all arrivals fit, the earlier
 * rows go, so that no record is missing between two rows.
 */
export function extend(page: Found, arrived: Found): Found {
  const next = { ...arrived, ...addScan(page, arrived), jumps: (page.jumps ?? 0) + (arrived.cutoff ? 1 : 0) };
  return arrived.cutoff ? next : { ...next, ...fit([...arrived.records, ...page.records], liveRows, page.cutoff) };
}
