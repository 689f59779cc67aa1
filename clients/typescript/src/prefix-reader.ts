import { type CallOptions, checkFlag, checkOptions, checkString } from "./arguments.js";
import { Attempts } from "./attempts.js";
import { decodeEntry, type Entry } from "./entries.js";
import { isRefusal, missedDeletions } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { ReadPrefixResponse } from "./generated/wpd/log/v1/prefix.js";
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
  /** `false` accepts that compaction by key has removed deletions which the reader needs. */
  strict?: boolean | undefined;
  /** The size of the largest value that is read into memory. The default is 64 MiB. */
  maxValueBytes?: number | undefined;
}

export interface PrefixEntry extends Entry {
  /** The log's name. */
  log: string;
  /** A log that is created again under the name has another id, and begins at LSN 1. */
  logId: bigint;
}

interface Item {
  log: string;
  logId: bigint;
  entry: wire.Entry;
}

/** Iterates once over the entries of many logs. Each log's entries come in order, and none comes twice. */
export class PrefixReader extends PageIterator<PrefixEntry> {
  readonly #nodes: Nodes;
  readonly #prefix: string;
  readonly #what: string;
  readonly #follow: boolean;
  readonly #allowStale: boolean;
  readonly #strict: boolean;
  readonly #maxValueBytes: number;
  /** The last LSN that was passed on, by log id. A resumed call may repeat entries. */
  readonly #lastLsns = new Map<bigint, bigint>();
  #position: string;
  /** The position after the last entry of the page. */
  #pageEnd = "";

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
   * Where a later reader can go on. That reader misses no entry, but may get some of this one's again.
   * It throws while a start at the tail is not known yet.
   */
  get position(): string {
    if (!this.placed) throw new TypeError(`${this.#what}: the position is not known yet; await the reader's ready()`);
    return this.#position;
  }

  /** @internal */
  protected override get placed(): boolean {
    return this.#position !== "tail";
  }

  /** @internal */
  protected override onItem(_: PrefixEntry, lastOfPage: boolean): void {
    if (lastOfPage) this.#position = this.#pageEnd;
  }

  /** @internal */
  protected override async *pages(signal: AbortSignal): AsyncGenerator<PrefixEntry[], void> {
    using attempts = new Attempts(this.#nodes, this.#what, signal);
    while (true) {
      let responses = 0;
      try {
        const node = await attempts.node();
        const request = { prefix: this.#prefix, from: this.#position, follow: this.#follow, allowStale: this.#allowStale, strict: this.#strict };
        for await (const response of node.download(prefixService.readPrefix, request, attempts.signal)) {
          responses++;
          const [missedIn] = response.missedDeletions;
          if (this.#strict && missedIn !== undefined) throw missedDeletions(this.#what, `of log ${missedIn}`);
          const items = this.#newItems(response);
          attempts.answered();
          if (responses > 1 || items.length > 0) attempts.progressed();
          yield* this.#pagesOf(items, response.position, attempts.signal);
        }
        return;
      } catch (thrown) {
        if (!this.#follow) attempts.startTimer();
        await attempts.retry(thrown);
      }
    }
  }

  async *#pagesOf(items: Item[], end: string, signal: AbortSignal): AsyncGenerator<PrefixEntry[], void> {
    for (const part of splitAtValues(items, ({ entry }) => entry.valueBytes > 0n)) {
      const last = part.at(-1) as Item;
      if (last.entry.valueBytes > 0n && !(await this.#loadValue(last, signal))) continue;
      this.#pageEnd = last === items.at(-1) ? end : this.#position;
      yield part.map(({ log, logId, entry }) => Object.assign(decodeEntry(entry), { log, logId }));
    }
    this.#position = end;
    if (items.length === 0) yield [];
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
      this.#lastLsns.set(logId, lastLsn);
    }
    return items;
  }

  /** Reports whether the value still exists. The read of a prefix passes over all that is trimmed or deleted. */
  async #loadValue(item: Item, signal: AbortSignal): Promise<boolean> {
    const source = { name: item.log, logId: item.logId, incarnation: 0n, maxValueBytes: this.#maxValueBytes };
    try {
      item.entry = { ...item.entry, data: await readValue(this.#nodes, source, item.entry, signal) };
      return true;
    } catch (error) {
      if (isRefusal(error, "TRIMMED", "DELETED")) return false;
      throw error;
    }
  }
}
