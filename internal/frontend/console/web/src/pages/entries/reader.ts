// Reads a page of a log in either direction, or follows it. Memory and scan time are bounded.

import {
  countNames,
  type Counts,
  type Entry,
  type Origin,
  type ReadRequest,
  type ReadResponse,
  type Start,
} from "../../api/entries";
import { isTemporary } from "../../api/errors";

export const pageRows = 100;
export const liveRows = 500;
const bytesMax = 16 << 20; // of base64
const scanMs = 10_000;
const spanMin = 8;
const spanMax = 32_768;

/** The entries that match in the LSNs [from, to). */
export interface Page {
  entries: Entry[];
  from: bigint;
  to: bigint;
  /** Of the position at the page's end, from which a live tail goes on. */
  origin?: Origin | undefined;
  /** Of everything that was scanned, which may be more than the page covers. */
  counts: Counts<number>;
  warnings?: string[] | undefined;
  /** The scan ran out of time before the page was full. */
  timedOut?: boolean;
}

export type Read = (request: Start & Pick<ReadRequest, "toLsn" | "limit" | "follow" | "origin">) => AsyncIterable<ReadResponse>;

export function emptyPage(at = 0n): Page {
  return { entries: [], from: at, to: at, counts: { scanned: 0, matched: 0, missingField: 0, notJson: 0, failed: 0 } };
}

function addCounts(base: Counts<number>, more?: Counts<string>): Counts<number> {
  const sum = { ...base };
  for (const name of countNames) sum[name] += Number(more?.[name] ?? 0);
  return sum;
}

/** Adds what a call has scanned to what earlier calls have. The warnings are those of the larger sample. */
function addScan({ counts, warnings }: Page, response: ReadResponse): Pick<Page, "counts" | "warnings"> {
  const larger = Number(response.counts?.scanned ?? 0) >= counts.scanned;
  return { counts: addCounts(counts, response.counts), warnings: larger ? response.warnings : warnings };
}

/** Not every response repeats the history. */
const originAfter = ({ origin }: Page, { incarnation, history = "" }: ReadResponse): Origin => ({
  incarnation,
  history: history === "" ? origin?.history : history,
});

const weight = (entries: Entry[]) => entries.reduce((sum, entry) => sum + entry.data.length, 0);

/** Drops the oldest entries that exceed the limits, but never the last one. */
function keepNewest(page: Page, rows: number): Page {
  let dropped = Math.max(page.entries.length - rows, 0);
  let bytes = weight(page.entries.slice(dropped));
  while (bytes > bytesMax && dropped < page.entries.length - 1) bytes -= page.entries[dropped++]?.data.length ?? 0;
  const newestDropped = page.entries[dropped - 1];
  return newestDropped ? { ...page, entries: page.entries.slice(dropped), from: BigInt(newestDropped.lsn) + 1n } : page;
}

export async function readForward(read: Read, start: Start, show: (page: Page) => void): Promise<Page> {
  const deadline = Date.now() + scanMs;
  let page: Page | undefined;
  for await (const response of read({ ...start, limit: pageRows })) {
    const to = BigInt(response.nextLsn);
    page ??= emptyPage(to);
    page = {
      ...page,
      to,
      entries: [...page.entries, ...response.entries],
      ...addScan(emptyPage(), response),
    };
    show(page);
    if (weight(page.entries) > bytesMax) break;
    if (Date.now() > deadline && to > page.from) return { ...page, timedOut: true };
  }
  return page ?? emptyPage();
}

/**
 * Reads the page that ends before an LSN. Logs can be read only forward, so it reads ranges that
 * go back from there. They grow, because entries may be huge and matches may be rare.
 */
export async function readBackward(read: Read, first: bigint, before: bigint, show: (page: Page) => void): Promise<Page> {
  const deadline = Date.now() + scanMs;
  let page = emptyPage(before);
  let most: number;
  for (let span = spanMin; page.from > first && page.entries.length < pageRows; span = Math.min(span * 4, most)) {
    if (Date.now() > deadline) return { ...page, timedOut: true };
    const allMatch = BigInt(page.entries.length) === page.to - page.from;
    const step = BigInt(allMatch ? Math.min(span, pageRows - page.entries.length) : span);
    const from = page.from - step > first ? page.from - step : first;

    let range = emptyPage(from);
    for await (const response of read({ from: "READ_FROM_LSN", value: from, toLsn: page.from })) {
      const entries = [...range.entries, ...response.entries];
      range = keepNewest({ ...range, entries, origin: originAfter(range, response), ...addScan(page, response) }, pageRows);
    }
    // Compaction by key can leave millions of LSNs without an entry, and passing them costs nothing.
    most = range.entries.length === 0 && range.counts.scanned === page.counts.scanned ? Infinity : spanMax;
    const origin = page.origin ?? range.origin;
    page = keepNewest({ ...range, to: before, origin, entries: [...range.entries, ...page.entries] }, pageRows);
    show(page);
    if (page.from > from) break; // entries were dropped, so the page is full
  }
  return page;
}

interface Follower {
  /** Behind is the number of entries between the page and the tail. */
  show: (page: Page, behind: bigint) => void;
  /** Called after a temporary error. It returns when to connect again, or throws to stop. */
  wait: () => Promise<void>;
}

/**
 * Extends a page with new entries, until the log is closed. After an error it resumes at the page's end, so none is
 * repeated or left out.
 */
export async function follow(read: Read, page: Page, { show, wait }: Follower): Promise<void> {
  for (;;) {
    const base = page;
    try {
      for await (const response of read({ from: "READ_FROM_LSN", value: page.to, origin: page.origin, follow: true })) {
        const to = BigInt(response.nextLsn);
        const tail = BigInt(response.tailLsn);
        const entries = [...page.entries, ...response.entries];
        const origin = originAfter(page, response);
        page = keepNewest({ from: page.from, to, origin, entries, ...addScan(base, response) }, liveRows);
        show(page, tail > to ? tail - to : 0n);
        if (response.closed) return;
      }
    } catch (error) {
      if (!isTemporary(error)) throw error;
    }
    await wait();
  }
}
