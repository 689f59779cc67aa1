// Turns what the user selected into reads, and repeats them after temporary errors.

import { getReadableEnd, readEntries } from "../../api/entries";
import { isTemporary } from "../../api/errors";
import { getLog } from "../../api/logs";
import { pause } from "../../lib/pause";
import { parseStart } from "../../lib/position";
import { parseLsn } from "../../lib/units";
import { expressionOf } from "./filter";
import { follow, readBackward, readForward, type Page, type Read } from "./reader";

/** Without from and before, the page is the log's last. Live ignores both. */
export interface Selection {
  logId: string;
  from: string;
  before: string;
  where: string;
  live: boolean;
}

export interface Entries {
  page: Page;
  phase: "reading" | "done" | "live" | "reconnecting" | "closed";
  behind?: bigint;
  /** The log has entries from this LSN on that a read did not get. */
  withheldFrom?: bigint;
  error?: Error;
}

const retryMs = 1000;

export async function load(
  { logId, from, before, where: typed, live }: Selection,
  signal: AbortSignal,
  update: (change: Partial<Entries>) => void,
) {
  const where = expressionOf(typed);
  const read: Read = (request) => readEntries({ ...request, logId, where }, signal);
  const show = (page: Page) => update({ page, phase: "reading" });
  async function wait() {
    signal.throwIfAborted();
    update({ phase: "reconnecting" });
    await pause(retryMs, signal);
  }
  async function readPage() {
    // This confirms the tail. In this order, an append between the two calls does not look withheld.
    const log = await getLog({ id: logId }, signal);
    const readable = await getReadableEnd(logId, signal);
    update({ withheldFrom: readable < BigInt(log.tailLsn) ? readable : undefined });
    if (from && !live) return readForward(read, parseStart(from), show);
    const end = before && !live ? parseLsn("Before", before) : readable;
    return readBackward(read, BigInt(log.firstLsn), end < readable ? end : readable, show);
  }

  let page: Page | undefined;
  while (!page) {
    try {
      page = await readPage();
    } catch (error) {
      if (!isTemporary(error)) throw error;
      await wait();
    }
  }
  update({ page, phase: live ? "reading" : "done" });
  if (!live) return;

  const readWhileVisible: Read = (request) => whileVisible(signal, (s) => readEntries({ ...request, logId, where }, s));
  await follow(readWhileVisible, page, { show: (page, behind) => update({ page, behind, phase: "live" }), wait });
  update({ phase: "closed" });
}

/** Ends a stream when the tab is hidden. All tabs share six connections to the node, and hidden ones must not use them up. */
async function* whileVisible<T>(signal: AbortSignal, open: (signal: AbortSignal) => AsyncIterable<T>): AsyncGenerator<T> {
  await pause(0, signal);
  const hidden = new AbortController();
  const abort = () => hidden.abort();
  document.addEventListener("visibilitychange", abort);
  try {
    yield* open(AbortSignal.any([signal, hidden.signal]));
  } finally {
    document.removeEventListener("visibilitychange", abort);
  }
}
