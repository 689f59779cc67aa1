import { type CallOptions, checkFlag, checkOptions, checkString } from "./arguments.js";
import { Attempts } from "./attempts.js";
import { decodeEntry, type Entry } from "./entries.js";
import { DataLossError, TrimmedError } from "./errors.js";
import { earlierRelease, isRefusal } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { Nodes } from "./nodes.js";
import { PageIterator } from "./page-iterator.js";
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

export interface PrefixEntry extends Entry {
  log: string;
  /** A log that is created again under the name has another id, and begins at LSN 1. */
  logId: bigint;
}

/** A log that no longer exists. Another log may have its name by now. */
export interface DeletedLog {
  log: string;
  logId: bigint;
}

/** The entries [fromLsn, toLsn) of a log were trimmed before the reader got them. */
export interface PrefixTrim {
  log: string;
  logId: bigint;
  /** 0 if only the end of the unread entries is known. */
  fromLsn: bigint;
  toLsn: bigint;
}

/** A part of the read of a prefix. Apply it and store its position in one transaction. It may have no entries. */
export interface PrefixPage {
  entries: PrefixEntry[];
  /** A read from here returns exactly the entries after this page, except as its `mayRepeat` says. */
  position: string;
  /** Is set in one page. The reader then has all entries that were acknowledged when it began. */
  caughtUp: boolean;
  /** The logs that were deleted, or have expired, with entries that the reader has not had. */
  deletedLogs: DeletedLog[];
  /** The unread entries that were trimmed, where that does not cause a TrimmedError. */
  trimmed: PrefixTrim[];
  /** The position is too old for the node to tell whether unread entries were deleted or trimmed. */
  mayHaveMissed: boolean;
  /** The names of the logs whose entries in this page an earlier reader may have had. */
  mayRepeat: string[];
  /** With `strict: false`, the names of the logs in which compaction may have removed tombstones ahead of the reader. */
  missedDeletions: string[];
}

type Item = { log: string; logId: bigint; entry: wire.Entry };

/**
 * Iterates once over the entries of many logs. Each log's entries come in order. To store a position, use `pages`.
 * After a TrimmedError or a DataLossError that has `resume`, another loop goes on after the missing entries.
 */
export class PrefixReader extends PageIterator<PrefixEntry> {
  readonly #nodes: Nodes;
  readonly #what: string;
  readonly #query: { prefix: string; follow: boolean; allowStale: boolean; strict: boolean };
  readonly #maxValueBytes: number;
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
    this.#what = `read the prefix "${prefix}"`;
    this.#position = checkString("from", options.from ?? "earliest");
    const allowStale = !checkFlag("linearizable", options.linearizable, true);
    const strict = checkFlag("strict", options.strict, true);
    this.#query = { prefix: checkString("prefix", prefix), follow: checkFlag("follow", options.follow), allowStale, strict };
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
      return: () => this.return(),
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
    let responses = 0;
    const request = () => {
      responses = 0;
      return { ...this.#query, from: this.#position };
    };
    for await (const response of attempts.download(prefixService.readPrefix, request, this.#query.follow ? "never" : "always")) {
      responses++;
      if (this.#query.strict && response.missedDeletions.length > 0) throw earlierRelease(this.#what, "strict reads, and deletions were missed");
      const items = response.logs.flatMap(({ log, logId, entries }) => entries.map((entry) => ({ log, logId, entry })));
      if (responses > 1 || items.length > 0) attempts.progressed();
      const { position, deletedLogs, trimmed, mayHaveMissed, mayRepeat, missedDeletions } = response;
      const caughtUp = response.caughtUp && !this.#caughtUp; // each call says it again
      const page = { entries: [], position, caughtUp, deletedLogs, trimmed, mayHaveMissed, mayRepeat, missedDeletions };
      this.#caughtUp ||= page.caughtUp;
      if (!this.placed) this.#position = page.position;
      yield* this.#partsOf(page, items, attempts.signal);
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

/** Describes the entries that a page says are gone or repeated. It returns "" if there are none. */
function describeMissed(page: PrefixPage): string {
  const names = (logs: { log: string }[]) => logs.map(({ log }) => log).join(", ");
  const missed: string[] = [];
  if (page.deletedLogs.length > 0) missed.push(`logs were deleted with unread entries: ${names(page.deletedLogs)}`);
  if (page.trimmed.length > 0) missed.push(`unread entries were trimmed in: ${names(page.trimmed)}`);
  if (page.mayHaveMissed) {
    missed.push("unread entries may have been deleted or trimmed: the position is too old to tell, or from below feature level 9");
  }
  if (page.mayRepeat.length > 0) missed.push(`entries may have come twice from: ${page.mayRepeat.join(", ")}`);
  return missed.join("; ");
}
