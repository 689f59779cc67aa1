import type { Metadata } from "@grpc/grpc-js";
import { type CallOptions, checkCursorName, checkFlag, checkOptions, checkUint64, wrongType } from "./arguments.js";
import { Attempts } from "./attempts.js";
import type { Cursors } from "./cursors.js";
import { decodeEntry, type Entry, type LogRef, type Position, targetOf, toPosition } from "./entries.js";
import { UnavailableError } from "./errors.js";
import { Failure } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import { ReadFrom } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { PageIterator } from "./page-iterator.js";
import { type DeepPartial, entryService } from "./rpc.js";
import { checkMaxValueBytes, readValue, splitAtValues } from "./values.js";

export interface ReadOptions extends CallOptions {
  /** The default is "earliest". With `cursor`, it applies only if the cursor is new. */
  from?: "earliest" | "tail" | bigint | Position | undefined;
  /** Ends the read before this LSN. */
  to?: bigint | undefined;
  /** Waits at the tail for new entries. */
  follow?: boolean | undefined;
  /** Includes all that was acknowledged before the read began. Otherwise the node may be a moment behind. */
  linearizable?: boolean | undefined;
  /** Starts at this cursor, which is created if necessary. That fences the cursor's earlier readers. */
  cursor?: string | undefined;
  /** The size of the largest value that is read into memory. The default is 64 MiB. */
  maxValueBytes?: number | undefined;
}

/** A read that ends with one of these trailers has ended before the tail. */
const earlyEnds = ["wpd-open-transaction", "wpd-tail-unconfirmed"];

/** Iterates once over a log's entries, and resumes by itself after a failure. The read begins with the first `next`. */
export class Reader extends PageIterator<Entry> {
  readonly #nodes: Nodes;
  readonly #log: LogRef;
  readonly #what: string;
  readonly #cursors: Cursors;
  readonly #cursor: string | undefined;
  readonly #start: ReadFrom;
  readonly #maxValueBytes: number;
  #follow: boolean;
  #linearizable: boolean;
  #toLsn: bigint;
  #position: Position | undefined;
  /** Where the reader is after the last entry of the page. That can lie past a gap. */
  #pageEnd = 0n;
  /** A failure that may have overtaken entries. It is thrown once those are read. */
  #deferred: Failure | undefined;
  /** The last expired tombstone that cannot matter to this reader, or that it has warned of. */
  #knownTombstone = 0n;
  /** The reader began at the log's first entry, and has got none yet. */
  #atBeginning = false;

  /** @internal */
  constructor(nodes: Nodes, log: LogRef, cursors: Cursors, options: ReadOptions) {
    checkOptions(options, "from", "to", "follow", "linearizable", "cursor", "maxValueBytes");
    super(options.signal);
    this.#nodes = nodes;
    this.#log = log;
    this.#what = `read log ${log.name}`;
    this.#cursors = cursors;
    this.#cursor = options.cursor === undefined ? undefined : checkCursorName(options.cursor);
    this.#maxValueBytes = checkMaxValueBytes(options.maxValueBytes);
    this.#follow = checkFlag("follow", options.follow);
    this.#linearizable = checkFlag("linearizable", options.linearizable);
    this.#toLsn = options.to === undefined ? 0n : checkUint64("to", options.to);

    const { from = "earliest" } = options;
    this.#start = from === "tail" ? ReadFrom.READ_FROM_TAIL : ReadFrom.READ_FROM_EARLIEST;
    if (from === "earliest" || from === "tail") return;
    if (typeof from === "string") throw wrongType("from", `"earliest", "tail", a bigint or a position`, from);
    this.#position = toPosition("from", from, log.id);
    const { nextLsn } = this.#position;
    if (this.#toLsn !== 0n && this.#toLsn < nextLsn) throw new RangeError(`to is ${this.#toLsn}, but must not be below from, which is ${nextLsn}`);
  }

  /** Where to read on after the last entry that the iterator has returned. It throws while the start is not known yet. */
  get position(): Position {
    if (!this.#position) throw new TypeError(`${this.#what}: the position is not known before the node has answered the first next()`);
    return { ...this.#position };
  }

  /** @internal */
  protected override onItem(entry: Entry, lastOfPage: boolean): void {
    (this.#position as Position).nextLsn = lastOfPage ? this.#pageEnd : entry.lsn + 1n;
  }

  /** @internal */
  protected override async *pages(signal: AbortSignal): AsyncGenerator<Entry[], void> {
    if (this.#cursor !== undefined) this.#position = await this.#cursors.open(this.#cursor, this.#position ?? this.#start, signal);
    const attempts = new Attempts(this.#nodes, this.#what, signal);
    try {
      while (!this.#reachedEnd) {
        try {
          const trailers = yield* this.#attempt(attempts);
          if (!this.#retryAfterEarlyEnd(trailers)) break;
        } catch (thrown) {
          if (!this.#follow) attempts.startTimer();
          if (!this.#defer(thrown)) await attempts.retry(thrown);
        }
      }
      if (this.#deferred) throw this.#deferred.toError(this.#what);
    } finally {
      attempts.end();
    }
  }

  get #reachedEnd(): boolean {
    return this.#toLsn !== 0n && this.#position !== undefined && this.#position.nextLsn >= this.#toLsn;
  }

  async *#attempt(attempts: Attempts): AsyncGenerator<Entry[], Metadata> {
    const node = await attempts.node();
    const responses = node.download(entryService.readEntries, this.#request(), attempts.signal);
    while (true) {
      const { done, value } = await responses.next();
      if (done) return value;
      attempts.answered();
      const moved = value.nextLsn > (this.#position?.nextLsn ?? 0n);
      if (moved) attempts.progressed();
      yield* this.#pagesOf(value, attempts.signal);
    }
  }

  #request(): DeepPartial<wire.ReadEntriesRequest> {
    const position = this.#position;
    const level = { linearizable: this.#linearizable, incarnation: position?.incarnation ?? 0n };
    const request = { toLsn: this.#toLsn, follow: this.#follow, level, largeValues: true };
    if (!position) return { ...request, logId: this.#log.id, from: this.#start };
    return { ...request, ...targetOf(this.#log, position), from: ReadFrom.READ_FROM_LSN, value: position.nextLsn };
  }

  async *#pagesOf(response: wire.ReadEntriesResponse, signal: AbortSignal): AsyncGenerator<Entry[], void> {
    const { entries, nextLsn, incarnation } = response;
    const logId = this.#log.id;
    if (!this.#position) this.#atBeginning = this.#start === ReadFrom.READ_FROM_EARLIEST;
    this.#position ??= { logId, nextLsn, incarnation };
    this.#position.incarnation = incarnation;
    this.#warnOfMissedDeletions(response, this.#position.nextLsn);

    for (const part of splitAtValues(entries, (entry) => entry.valueBytes > 0n)) {
      const last = part.at(-1) as wire.Entry;
      if (last.valueBytes > 0n) {
        const source = { name: this.#log.name, logId, incarnation, maxValueBytes: this.#maxValueBytes };
        part[0] = { ...last, data: await readValue(this.#nodes, source, last, signal) };
      }
      this.#pageEnd = last === entries.at(-1) ? nextLsn : last.lsn + 1n;
      yield part.map(decodeEntry);
    }
    this.#position.nextLsn = nextLsn;
  }

  /** Makes a read that ended before the tail go on as a linearizable one, which waits for what held it back. */
  #retryAfterEarlyEnd(trailers: Metadata): boolean {
    const trailer = earlyEnds.find((name) => trailers.get(name).length > 0);
    if (trailer === undefined || this.#reachedEnd) return false;
    if (this.#linearizable) throw new UnavailableError(`${this.#what}: the node has ended the read before the tail (${trailer})`);
    this.#linearizable = true;
    return true;
  }

  /** grpc-js drops unread responses when an error arrives. If those are still wanted, it prepares a read of them. */
  #defer(thrown: unknown): boolean {
    if (this.#deferred || !(thrown instanceof Failure)) return false;
    const { from, conflict } = thrown.details;
    const lossAhead = thrown.reason === "DATA_LOSS" && from > (this.#position?.nextLsn ?? 0n);
    const logClosed = thrown.reason === "INVALID" && conflict && this.#follow;
    if (!lossAhead && !logClosed) return false;
    this.#deferred = thrown;
    if (lossAhead) this.#toLsn = from;
    if (logClosed) {
      this.#follow = false;
      this.#linearizable = true; // another node may not know the last entries yet
    }
    return true;
  }

  #warnOfMissedDeletions({ cleaned, entries }: wire.ReadEntriesResponse, fromLsn: bigint): void {
    const dropped = cleaned?.droppedTombstoneLsn ?? 0n;
    // A read from the beginning has seen no value that an already expired tombstone would have deleted.
    if (this.#atBeginning || fromLsn === 1n) this.#knownTombstone = dropped;
    if (entries.length > 0) this.#atBeginning = false;
    if (dropped <= this.#knownTombstone || dropped < fromLsn) return;
    this.#knownTombstone = dropped;
    const problem = `compaction has removed tombstones up to LSN ${dropped}, so the read may miss deletions`;
    process.emitWarning(`${this.#what}: ${problem}; build your table anew from the earliest entry`, { code: "WPD_MISSED_DELETIONS" });
  }
}
