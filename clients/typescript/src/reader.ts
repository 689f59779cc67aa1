import { type CallOptions, checkCursorName, checkFlag, checkOptions, checkUint64, wrongType } from "./arguments.js";
import { Attempts } from "./attempts.js";
import { type Cursors, type Opening, openingKey } from "./cursors.js";
import { decodeEntry, type Entry, historyFrom, historyText, type LogRef, type Position, targetOf, toPosition } from "./entries.js";
import { Failure, missedDeletions } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import { type Level, ReadFrom } from "./generated/wpd/log/v1/log.js";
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
  /**
   * By default, the read has all that was acknowledged before it began, or it fails. `false` accepts what the node knows,
   * up to the first open transaction. `true` waits for open transactions without a limit, also before it follows.
   */
  linearizable?: boolean | undefined;
  /**
   * `false` accepts that compaction by key has removed deletions or values which the reader needs, that the log's restore
   * has not finished, and that the name of a topic that has grown gives only its partition 0.
   */
  strict?: boolean | undefined;
  /** Starts at this cursor, which is created if necessary. That fences the cursor's earlier readers. */
  cursor?: string | undefined;
  /** The size of the largest value that is read into memory. The default is 64 MiB. */
  maxValueBytes?: number | undefined;
}

/** The tombstonesFrom of a reader that has no entry yet. */
const holdsNothing = 2n ** 64n - 1n;

/**
 * Iterates once over a log's entries, and resumes by itself after a failure. A read from the tail begins at once, and
 * any other with the first `next`.
 */
export class Reader extends PageIterator<Entry> {
  readonly #nodes: Nodes;
  readonly #log: LogRef;
  readonly #what: string;
  readonly #cursors: Cursors;
  readonly #cursor: string | undefined;
  readonly #start: ReadFrom;
  readonly #maxValueBytes: number;
  readonly #strict: boolean;
  #follow: boolean;
  #linearizable: boolean | undefined;
  #opening: Opening | undefined;
  #toLsn: bigint;
  #position: Position | undefined;
  /** Where the reader is after the last entry of the page. That can lie past a gap. */
  #pageEnd = 0n;
  /** A failure that may have overtaken entries. It is thrown once those are read. */
  #deferred: Failure | undefined;

  /** @internal */
  constructor(nodes: Nodes, log: LogRef, cursors: Cursors, options: ReadOptions) {
    checkOptions(options, "from", "to", "follow", "linearizable", "strict", "cursor", "maxValueBytes");
    super(options.signal);
    this.#nodes = nodes;
    this.#log = log;
    this.#what = `read log ${log.name}`;
    this.#cursors = cursors;
    this.#cursor = options.cursor === undefined ? undefined : checkCursorName(options.cursor);
    this.#maxValueBytes = checkMaxValueBytes(options.maxValueBytes);
    this.#follow = checkFlag("follow", options.follow);
    this.#linearizable = options.linearizable === undefined ? undefined : checkFlag("linearizable", options.linearizable);
    this.#strict = checkFlag("strict", options.strict, true);
    this.#toLsn = options.to === undefined ? 0n : checkUint64("to", options.to);

    const { from = "earliest" } = options;
    this.#start = from === "tail" ? ReadFrom.READ_FROM_TAIL : ReadFrom.READ_FROM_EARLIEST;
    if (from === "tail") nodes.tailStarts.add((name) => name === log.name, this.place());
    if (from === "earliest" || from === "tail") return;
    if (typeof from === "string") throw wrongType("from", `"earliest", "tail", a bigint or a position`, from);
    this.#position = toPosition("from", from, log.id);
    const { nextLsn } = this.#position;
    if (this.#toLsn !== 0n && this.#toLsn < nextLsn) throw new RangeError(`to is ${this.#toLsn}, but must not be below from, which is ${nextLsn}`);
  }

  /** Where to read on after the last entry that the iterator has returned. It throws while the start is not known yet. */
  get position(): Position {
    if (!this.placed) throw new TypeError(`${this.#what}: the position is not known yet; await the reader's ready()`);
    const { tombstonesFrom = 0n, history = 0n, ...position } = this.#position as Position;
    const inFirstPass = position.nextLsn < tombstonesFrom && tombstonesFrom < holdsNothing;
    const optional = { ...(inFirstPass && { tombstonesFrom }), ...(history !== 0n && { history }) };
    return { ...position, ...optional, ...(this.#opening && { [openingKey]: this.#opening }) };
  }

  /** @internal */
  protected override get placed(): boolean {
    return this.#cursor === undefined ? this.#position !== undefined : this.#opening !== undefined;
  }

  /** @internal */
  protected override onItem(entry: Entry, lastOfPage: boolean): void {
    (this.#position as Position).nextLsn = lastOfPage ? this.#pageEnd : entry.lsn + 1n;
  }

  /** @internal */
  protected override async *fetchPages(signal: AbortSignal): AsyncGenerator<Entry[], void> {
    if (this.#cursor !== undefined) {
      const { opening, position } = await this.#cursors.open(this.#cursor, this.#position ?? this.#start, signal);
      this.#opening = opening;
      this.#position = position;
      yield [];
    }
    using attempts = new Attempts(this.#nodes, this.#what, signal);
    while (!this.#pastEnd) {
      try {
        yield* this.#attempt(attempts);
        break;
      } catch (thrown) {
        const endsAtDeferredLoss = this.#deferred && thrown instanceof Failure && thrown.reason === "REPLACED_VALUES";
        if (endsAtDeferredLoss) break;
        if (!this.#follow) attempts.startTimer();
        if (!this.#defer(thrown)) await attempts.retry(thrown);
      }
    }
    if (this.#deferred) throw this.#deferred.toError(this.#what);
  }

  /** At the end itself the node is still asked, because it may refuse a read that ends there. */
  get #pastEnd(): boolean {
    return this.#toLsn !== 0n && this.#position !== undefined && this.#position.nextLsn > this.#toLsn;
  }

  async *#attempt(attempts: Attempts): AsyncGenerator<Entry[], void> {
    const timed = !this.#follow && this.#linearizable !== true;
    for await (const response of attempts.download(entryService.readEntries, this.#request(), timed)) {
      const moved = response.nextLsn > (this.#position?.nextLsn ?? 0n);
      if (moved) attempts.progressed();
      yield* this.#pagesOf(response, attempts.signal);
    }
  }

  #request(): DeepPartial<wire.ReadEntriesRequest> {
    const position = this.#position;
    const level = { ...this.#freshness(), incarnation: position?.incarnation ?? 0n, history: historyText(position?.history) };
    const wholeTopic = this.#strict && !this.#log.name.includes("~");
    const request = { toLsn: this.#toLsn, follow: this.#follow, level, largeValues: true, strict: this.#strict, wholeTopic };
    if (!position) return { ...request, logId: this.#log.id, from: this.#start };
    const { nextLsn, tombstonesFrom } = position;
    return { ...request, ...targetOf(this.#log, position), from: ReadFrom.READ_FROM_LSN, value: nextLsn, tombstonesFrom };
  }

  #freshness(): Partial<Level> {
    const linearizable = this.#linearizable;
    if (linearizable !== undefined) return { linearizable, allowStale: !linearizable };
    return this.#follow ? {} : { linearizable: true, byDefault: true }; // a follower gets all entries anyway
  }

  async *#pagesOf(response: wire.ReadEntriesResponse, signal: AbortSignal): AsyncGenerator<Entry[], void> {
    const { entries, nextLsn, incarnation } = response;
    const logId = this.#log.id;
    const { placed } = this;
    const tombstonesFrom = response.tombstonesFrom ?? this.#checkTombstones(response);
    const history = response.history === "" ? (this.#position?.history ?? 0n) : historyFrom(response.history);
    this.#position = { logId: this.#position?.logId ?? logId, nextLsn: this.#position?.nextLsn ?? nextLsn, incarnation, tombstonesFrom, history };
    if (!placed) yield [];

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

  /** Makes the check that a node of 0.8.0 lacks, and returns the response's tombstonesFrom. */
  #checkTombstones({ cleaned, nextLsn }: wire.ReadEntriesResponse): bigint {
    const position = this.#position;
    if (!position) return this.#start === ReadFrom.READ_FROM_EARLIEST ? holdsNothing : 0n;
    const needed = position.nextLsn === 1n ? holdsNothing : (position.tombstonesFrom ?? 0n);
    if (nextLsn <= position.nextLsn) return needed; // it only tells the start
    const { droppedTombstoneLsn: dropped = 0n, toLsn = 0n } = cleaned ?? {};
    if (this.#strict && dropped >= position.nextLsn && dropped >= needed) throw missedDeletions(this.#what, `up to LSN ${dropped}`);
    return toLsn < needed ? toLsn : needed;
  }
}
