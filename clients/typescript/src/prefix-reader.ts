import { type CallOptions, checkFlag, checkOptions, checkString } from "./arguments.js";
import { Attempts } from "./attempts.js";
import { decodeEntry } from "./entries.js";
import { DataLossError, TrimmedError } from "./errors.js";
import { isRefusal, missedDeletions } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { ReadPrefixResponse } from "./generated/wpd/log/v1/prefix.js";
import type { Nodes } from "./nodes.js";
import { PageIterator } from "./page-iterator.js";
import { describeMissed, emptyPageOf, type PrefixEntry, type PrefixPage } from "./prefix-page.js";
import { prefixService } from "./rpc.js";
import { checkMaxValueBytes, readValue, splitAtValues } from "./values.js";

export interface ReadPrefixOptions extends CallOptions {
  /** "earliest", which is the default, "tail", or the position of an earlier reader of this prefix. */
  from?: string | undefined;
  /** Waits for new entries and new logs. */
  follow?: boolean | undefined;
  /** `false` ends the read before open transactions, instead of waiting for them. */
  linearizable?: boolean | undefined;
  /** `false` goes on where unread entries were trimmed, or compaction by key has removed deletions which the reader needs. */
  strict?: boolean | undefined;
  /** The size of the largest value that is read into memory. The default is 64 MiB. */
  maxValueBytes?: number | undefined;
}

/** A reader forgets the LSNs of the logs that have had no entry for longest, so that deleted logs do not add up. */
const lastLsnsMax = 65_536;

interface Item {
  log: string;
  logId: bigint;
  entry: wire.Entry;
}

/**
 * Iterates once over the entries of many logs. Each log's entries come in order. To store a position, use `pages`.
 * After a TrimmedError or a DataLossError that has `resume`, another loop goes on after the missing entries.
 */
export class PrefixReader extends PageIterator<PrefixEntry> {
  readonly #nodes: Nodes;
  readonly #prefix: string;
  readonly #what: string;
  readonly #follow: boolean;
  readonly #allowStale: boolean;
  readonly #strict: boolean;
  readonly #maxValueBytes: number;
  /** The last LSN that was passed on, by log id. A resumed call may repeat entries: see PrefixPage.mayRepeat. */
  readonly #lastLsns = new Map<bigint, bigint>();
  #position: string;
  #caughtUp = false;
  /** The page whose last entries the iterator has. It lacks its entries. */
  #ending: PrefixPage | undefined;
  /** The entries that `pages` has taken of an unfinished page. They outlast a wait that is aborted. */
  #taken: PrefixEntry[] = [];

  /** @internal */
  constructor(nodes: Nodes, prefix: string, options: ReadPrefixOptions) {
    checkOptions(options, "from", "follow", "linearizable", "strict", "maxValueBytes");
    super(options.signal);
    this.#nodes = nodes;
    this.#prefix = checkString("prefix", prefix);
    this.#what = `read the prefix "${prefix}"`;
    this.#position = checkString("from", options.from ?? "earliest");
    this.#follow = checkFlag("follow", options.follow);
    this.#allowStale = !checkFlag("linearizable", options.linearizable, true);
    this.#strict = checkFlag("strict", options.strict, true);
    this.#maxValueBytes = checkMaxValueBytes(options.maxValueBytes);
    if (options.from === "tail") nodes.tailStarts.add((log) => log.startsWith(prefix), this.place());
  }

  /**
   * Where a later reader can go on. It moves at the end of each page, so that reader gets an unfinished page again.
   * It throws while a start at the tail is not known yet.
   */
  get position(): string {
    if (!this.placed) throw new TypeError(`${this.#what}: the position is not known yet; await the reader's ready()`);
    return this.#position;
  }

  /**
   * Iterates over pages instead of entries. A page has its position, and says which unread entries are gone.
   * A loop over entries tells that only in a process warning.
   */
  pages(): AsyncIterableIterator<PrefixPage, undefined, CallOptions | undefined> {
    return {
      next: (options = {}) => this.#nextPage(options),
      return: async () => {
        await this.close();
        return { done: true, value: undefined };
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  async #nextPage(options: CallOptions): Promise<IteratorResult<PrefixPage, undefined>> {
    checkOptions(options);
    do {
      const part = await this.takeItems(options.signal);
      if (!part) return { done: true, value: undefined };
      this.#taken.push(...part);
    } while (!this.#ending);
    const page = { ...this.#ending, entries: this.#taken };
    this.#taken = [];
    this.#ending = undefined;
    this.#position = page.position;
    return { done: false, value: page };
  }

  /** Moves the position past a page whose entries the program has taken one by one. */
  #passPage(): void {
    if (!this.#ending) return;
    const missed = describeMissed(this.#ending);
    if (missed) process.emitWarning(`${this.#what}: ${missed}`, { code: "WPD_MISSED_ENTRIES" });
    this.#position = this.#ending.position;
    this.#ending = undefined;
  }

  /** @internal */
  protected override get placed(): boolean {
    return this.#position !== "tail";
  }

  /** @internal */
  protected override onItem(_: PrefixEntry, lastOfPage: boolean): void {
    if (lastOfPage) this.#passPage();
  }

  /** @internal */
  protected override goesOnAfter(error: unknown): boolean {
    const isGap = error instanceof TrimmedError || error instanceof DataLossError;
    if (!isGap || !error.resume) return false;
    this.#position = error.resume;
    return true;
  }

  /** @internal */
  protected override async *fetchPages(signal: AbortSignal): AsyncGenerator<PrefixEntry[], void> {
    using attempts = new Attempts(this.#nodes, this.#what, signal);
    while (true) {
      let responses = 0;
      try {
        const request = { prefix: this.#prefix, from: this.#position, follow: this.#follow, allowStale: this.#allowStale, strict: this.#strict };
        for await (const response of attempts.download(prefixService.readPrefix, request, !this.#follow)) {
          responses++;
          const [missedIn] = response.missedDeletions;
          if (this.#strict && missedIn !== undefined) throw missedDeletions(this.#what, `of log ${missedIn}`);
          const items = this.#newItems(response);
          if (responses > 1 || items.length > 0) attempts.progressed();
          const page = emptyPageOf(response);
          page.caughtUp &&= !this.#caughtUp; // each call says it again
          this.#caughtUp ||= page.caughtUp;
          if (!this.placed) this.#position = page.position;
          yield* this.#partsOf(page, items, attempts.signal);
        }
        return;
      } catch (thrown) {
        await attempts.retry(thrown);
      }
    }
  }

  async *#partsOf(page: PrefixPage, items: Item[], signal: AbortSignal): AsyncGenerator<PrefixEntry[], void> {
    for (const part of splitAtValues(items, ({ entry }) => entry.valueBytes > 0n)) {
      const last = part.at(-1) as Item;
      const isGone = last.entry.valueBytes > 0n && !(await this.#loadValue(last, page, signal));
      if (last === items.at(-1)) this.#ending = page;
      yield isGone ? [] : part.map(({ log, logId, entry }) => Object.assign(decodeEntry(entry), { log, logId }));
    }
    if (items.length === 0) {
      this.#ending = page;
      yield [];
    }
    this.#passPage();
  }

  #newItems(response: ReadPrefixResponse): Item[] {
    const items: Item[] = [];
    for (const { log, logId, entries } of response.logs) {
      let lastLsn = this.#lastLsns.get(logId) ?? 0n;
      for (const entry of entries) {
        if (entry.lsn <= lastLsn) continue;
        items.push({ log, logId, entry });
        lastLsn = entry.lsn;
      }
      this.#lastLsns.delete(logId); // moves it to the end
      this.#lastLsns.set(logId, lastLsn);
    }
    for (const oldest of this.#lastLsns.keys()) {
      if (this.#lastLsns.size <= lastLsnsMax) break;
      this.#lastLsns.delete(oldest);
    }
    return items;
  }

  /** Reports whether the value still exists. If not, it adds a notice to the page. */
  async #loadValue(item: Item, page: PrefixPage, signal: AbortSignal): Promise<boolean> {
    const source = { name: item.log, logId: item.logId, incarnation: 0n, maxValueBytes: this.#maxValueBytes };
    try {
      item.entry = { ...item.entry, data: await readValue(this.#nodes, source, item.entry, signal) };
      return true;
    } catch (error) {
      if (!isRefusal(error, "TRIMMED", "DELETED")) throw error;
      const { log, logId, entry } = item;
      if (error.reason === "TRIMMED") page.trimmed.push({ log, logId, fromLsn: entry.lsn, toLsn: entry.lsn + 1n });
      else if (page.deletedLogs.at(-1)?.logId !== logId) page.deletedLogs.push({ log, logId });
      return false;
    }
  }
}
