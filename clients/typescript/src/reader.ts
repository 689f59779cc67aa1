import { type CallOptions, checkFlag, checkInteger, checkName, checkOptions, checkString, checkTime, checkUint64, wrongType } from "./arguments.js";
import { Attempts } from "./attempts.js";
import { type Cursors, type Opening, openingKey } from "./cursors.js";
import { decodeEntry, encodeStart, type Entry, historyFrom, historyText, type LogRef, type Position, type Start, targetOf, type WireStart } from "./entries.js";
import { DataLossError } from "./errors.js";
import { earlierRelease, isRefusal } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { FilterEntriesRequest } from "./generated/wpd/log/v1/filter.js";
import { type DeepPartial, type Level, ReadFrom } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { PageIterator } from "./page-iterator.js";
import { entryService, filterService, type Method } from "./rpc.js";
import { checkMaxValueBytes, readValue, splitAtValues } from "./values.js";

export interface ReadOptions extends CallOptions {
  /** The default is "earliest", or "tail" with `backward`. With `cursor`, it applies only if the cursor is new. */
  from?: Start | undefined;
  /** In the place of `from`: starts so many entries before the tail. */
  last?: number | undefined;
  /** Ends the read before this LSN, or with it if the read is backward. */
  to?: bigint | undefined;
  /** Is like `to`, for the first entry that was appended then or later. */
  until?: Date | undefined;
  /** Ends the read after so many entries. */
  limit?: number | undefined;
  /** Returns only the entries that match this CEL expression, such as `json.amount > 100`. */
  where?: string | undefined;
  /** Returns the entries before `from`, newest first. */
  backward?: boolean | undefined;
  /** Is called once, inside `next`, when the program has taken all entries that the log had at the read's start. */
  onCaughtUp?: (() => unknown) | undefined;
  /** Waits at the tail for new entries. */
  follow?: boolean | undefined;
  /**
   * By default, the read has all that was acknowledged before it began, or it fails. `false` accepts what the node knows,
   * up to the first open transaction. `true` waits for open transactions as long as the node answers, also before it follows.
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

/** ReadEntries and FilterEntries share their fields. */
type Request = DeepPartial<FilterEntriesRequest>;
type Response = wire.ReadEntriesResponse & { warnings?: string[] };

/**
 * Iterates once over a log's entries, and resumes by itself after a failure. A read from the tail or of the last entries
 * begins at once, and any other with the first `next`.
 */
export class Reader extends PageIterator<Entry> {
  readonly #nodes: Nodes;
  readonly #log: LogRef;
  readonly #what: string;
  readonly #cursors: Cursors;
  readonly #cursor: string | undefined;
  readonly #start: WireStart;
  readonly #maxValueBytes: number;
  /** What each call of the read asks for, wherever it starts. */
  readonly #query: ReturnType<typeof queryOf>;
  /** The first of the options that a node of 0.8.0 would get wrong. */
  readonly #newOption: string | undefined;
  #onCaughtUp: (() => unknown) | undefined;
  /** How many entries the limit still allows. */
  #remaining: bigint | undefined;
  #opening: Opening | undefined;
  #position: Position | undefined;
  /** Where the reader is after the last entry of the page. That can lie past a gap. */
  #pageEnd = 0n;
  #warned = false;

  /** @internal */
  constructor(nodes: Nodes, log: LogRef, cursors: Cursors, options: ReadOptions) {
    checkOptions(options, "from", "last", "to", "until", "limit", "where", "backward", "onCaughtUp", "follow", "linearizable", "strict", "cursor", "maxValueBytes");
    super(options.signal);
    const { cursor, limit, onCaughtUp } = options;
    if (onCaughtUp !== undefined && typeof onCaughtUp !== "function") throw wrongType("onCaughtUp", "a function", onCaughtUp);
    this.#nodes = nodes;
    this.#log = log;
    this.#what = `read log ${log.name}`;
    this.#cursors = cursors;
    this.#cursor = cursor === undefined ? undefined : checkName("cursor", cursor);
    this.#maxValueBytes = checkMaxValueBytes(options.maxValueBytes);
    this.#query = queryOf(log, options);
    this.#start = startOf(log, options);
    this.#newOption = (["last", "where", "backward", "onCaughtUp"] as const).find((name) => options[name]);
    this.#onCaughtUp = onCaughtUp;
    this.#remaining = limit === undefined ? undefined : BigInt(checkInteger("limit", limit, 1));
    this.#position = this.#start.position;
    if (this.#pastEnd) throw new RangeError(`to is ${this.#query.toLsn}, but must not be below from, which is ${this.#start.value ?? 0n}`);
    const dependsOnTail = [ReadFrom.READ_FROM_TAIL, ReadFrom.READ_FROM_LAST].includes(this.#start.from) && !this.#query.backward;
    if (dependsOnTail) nodes.tailStarts.add((name) => name === log.name, this.place());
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
    (this.#position as Position).nextLsn = lastOfPage ? this.#pageEnd : entry.lsn + (this.#query.backward ? 0n : 1n);
  }

  /** @internal */
  protected override async *fetchPages(signal: AbortSignal): AsyncGenerator<Entry[], void> {
    if (this.#cursor !== undefined) {
      const { opening, position } = await this.#cursors.open(this.#cursor, this.#start, signal);
      this.#opening = opening;
      this.#position = position;
      yield [];
    }
    try {
      yield* this.#read(signal);
    } catch (error) {
      if (error instanceof DataLossError) yield* this.#readUpTo(error, signal);
      throw error;
    }
  }

  /** grpc-js drops unread responses when an error arrives. This reads those before a loss again. */
  async *#readUpTo({ fromLsn, toLsn }: DataLossError, signal: AbortSignal): AsyncGenerator<Entry[], void> {
    const nextLsn = this.#position?.nextLsn;
    const lossAhead = nextLsn === undefined || (this.#query.backward ? toLsn < nextLsn : fromLsn > nextLsn);
    if (!lossAhead) return;
    this.#query.toLsn = this.#query.backward ? toLsn : fromLsn;
    try {
      yield* this.#read(signal);
    } catch (error) {
      if (!isRefusal(error, "REPLACED_VALUES")) throw error; // the earlier end has caused it
    }
  }

  async *#read(signal: AbortSignal): AsyncGenerator<Entry[], void> {
    using attempts = new Attempts(this.#nodes, this.#what, signal);
    const { where, follow, level } = this.#query;
    const method = (where === "" ? entryService.readEntries : filterService.filterEntries) as unknown as Method<Request, Response>;
    const awaitsTransactions = level.linearizable && !level.byDefault;
    const timer = follow ? "never" : awaitsTransactions ? "if the node is silent" : "always";
    for await (const response of attempts.download(method, () => this.#request(), timer)) {
      if (response.nextLsn !== this.#position?.nextLsn) attempts.progressed();
      this.#examine(response);
      yield* this.#pagesOf(response, attempts.signal);
      if (!response.caughtUp) continue;
      const onCaughtUp = this.#onCaughtUp;
      this.#onCaughtUp = undefined;
      onCaughtUp?.();
    }
  }

  /** At the end itself the node is still asked, because it may refuse a read that ends there. */
  get #pastEnd(): boolean {
    const { toLsn, backward } = this.#query;
    return !backward && toLsn !== 0n && this.#position !== undefined && this.#position.nextLsn > toLsn;
  }

  #request(): Request | undefined {
    if (this.#pastEnd || this.#remaining === 0n) return undefined;
    const position = this.#position;
    const level = { ...this.#query.level, incarnation: position?.incarnation, history: historyText(position?.history) };
    const request = { ...this.#query, ...targetOf(this.#log, position), level, limit: this.#remaining, reportCaughtUp: Boolean(this.#onCaughtUp) };
    if (!position) return { ...request, ...this.#start };
    // The start's time may still lie ahead, as long as no entry has come.
    const awaitsTime = this.#pageEnd === 0n && !this.#query.backward && this.#cursor === undefined;
    const timeMicros = awaitsTime ? this.#start.timeMicros : undefined;
    return { ...request, from: ReadFrom.READ_FROM_LSN, value: position.nextLsn, tombstonesFrom: position.tombstonesFrom, timeMicros };
  }

  #examine({ tombstonesFrom, cleaned, warnings = [] }: Response): void {
    const isEarlierRelease = tombstonesFrom === undefined;
    if (isEarlierRelease && this.#newOption) throw earlierRelease(this.#what, `the option ${this.#newOption}`);
    if (isEarlierRelease && this.#query.strict && cleaned?.droppedTombstoneLsn) throw earlierRelease(this.#what, "strict reads of a compacted log");
    if (warnings.length === 0 || this.#warned) return;
    this.#warned = true;
    process.emitWarning(`${this.#what}: ${warnings.join("; ")}`, { code: "WPD_FILTER" });
  }

  async *#pagesOf(response: Response, signal: AbortSignal): AsyncGenerator<Entry[], void> {
    const { entries, nextLsn, incarnation, tombstonesFrom = 0n } = response;
    const logId = this.#log.id;
    const { placed } = this;
    const history = response.history === "" ? (this.#position?.history ?? 0n) : historyFrom(response.history);
    this.#position = { logId: this.#position?.logId ?? logId, nextLsn: this.#position?.nextLsn ?? nextLsn, incarnation, tombstonesFrom, history };
    if (!placed) yield [];

    for (const part of splitAtValues(entries, (entry) => entry.valueBytes > 0n)) {
      const last = part.at(-1) as wire.Entry;
      if (last.valueBytes > 0n) {
        const source = { name: this.#log.name, logId, incarnation, maxValueBytes: this.#maxValueBytes };
        part[0] = { ...last, data: await readValue(this.#nodes, source, last, signal) };
      }
      this.#pageEnd = last === entries.at(-1) ? nextLsn : last.lsn + (this.#query.backward ? 0n : 1n);
      if (this.#remaining !== undefined) this.#remaining -= BigInt(part.length);
      yield part.map(decodeEntry);
    }
    this.#position.nextLsn = nextLsn;
  }
}

function queryOf(log: LogRef, options: ReadOptions) {
  const follow = checkFlag("follow", options.follow);
  const strict = checkFlag("strict", options.strict, true);
  const linearizable = checkFlag("linearizable", options.linearizable);
  const byDefault = follow ? {} : { linearizable: true, byDefault: true }; // a follower gets all entries anyway
  const level: Partial<Level> = options.linearizable === undefined ? byDefault : { linearizable, allowStale: !linearizable };
  return {
    toLsn: options.to === undefined ? 0n : checkUint64("to", options.to),
    untilMicros: options.until === undefined ? 0n : checkTime("until", options.until),
    where: checkString("where", options.where ?? ""),
    backward: checkFlag("backward", options.backward),
    wholeTopic: strict && !log.name.includes("~"),
    largeValues: true,
    follow,
    strict,
    level,
  };
}

function startOf(log: LogRef, { from, last, backward, follow, cursor, onCaughtUp }: ReadOptions): WireStart {
  const needsForward = follow || [last, cursor, onCaughtUp].some((option) => option !== undefined);
  if (backward && needsForward) throw new TypeError("backward must not be given with last, follow, cursor or onCaughtUp");
  if (last === undefined) return encodeStart("from", from ?? (backward ? "tail" : "earliest"), log.id);
  if (from !== undefined) throw new TypeError("last and from must not be given together");
  return { from: ReadFrom.READ_FROM_LAST, value: BigInt(checkInteger("last", last, 0)) };
}
