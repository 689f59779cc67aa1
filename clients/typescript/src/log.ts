import { randomUUID } from "node:crypto";
import { type CallOptions, checkCursorName, checkOptions, checkUint64 } from "./arguments.js";
import { call } from "./attempts.js";
import { type Cursor, Cursors } from "./cursors.js";
import { type AppendResult, encodeEntries, type NewEntry, type Position, toOwnPosition, toPosition, totalSize } from "./entries.js";
import type * as wire from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { Reader, type ReadOptions } from "./reader.js";
import { entryService, logService, required } from "./rpc.js";
import { readSnapshot, saveSnapshot, type SaveSnapshotOptions, type Snapshot, type SnapshotSource } from "./snapshots.js";
import { Writer, type WriterOptions } from "./writer.js";

export interface LogInfo {
  name: string;
  id: bigint;
  /** The first LSN that is left. */
  firstLsn: bigint;
  /** The LSN after the last durable entry. */
  tailLsn: bigint;
}

const conditionalEntriesMax = 1000;
const conditionalBytesMax = 1_000_000;

/** One log. It needs no closing. If the log is deleted, its calls fail, even if a new log gets the name. */
export class Log {
  readonly name: string;
  readonly id: bigint;
  readonly #nodes: Nodes;
  readonly #writers: Set<Writer>;
  readonly #cursors: Cursors;

  /** @internal */
  constructor(nodes: Nodes, writers: Set<Writer>, log: wire.Log) {
    this.name = log.name;
    this.id = log.id;
    this.#nodes = nodes;
    this.#writers = writers;
    this.#cursors = new Cursors(nodes, this);
  }

  async info(options: CallOptions = {}): Promise<LogInfo> {
    checkOptions(options);
    const policy = { what: `describe log ${this.name}`, signal: options.signal };
    const { log } = await call(this.#nodes, logService.getLog, { id: this.id }, policy);
    return infoOf(required(log, "the log"));
  }

  /** Returns the LSN after all entries that were acknowledged before the call. */
  async tail(options: CallOptions = {}): Promise<bigint> {
    checkOptions(options);
    const policy = { what: `get the tail of log ${this.name}`, signal: options.signal };
    const { tailLsn } = await call(this.#nodes, logService.getTail, { logId: this.id, level: { linearizable: true } }, policy);
    return tailLsn;
  }

  /** Removes the entries before an LSN. */
  async trim(beforeLsn: bigint, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    const request = { logId: this.id, beforeLsn: checkUint64("beforeLsn", beforeLsn) };
    await call(this.#nodes, logService.trimLog, request, { what: `trim log ${this.name}`, signal: options.signal, conclusive: [] });
  }

  /**
   * Appends all entries if the first of them gets the expected LSN. Otherwise it rejects with a TailMismatchError.
   * The first entry gets the header wpd.id, and wpd.count if there are several.
   */
  async appendIf(expectedTail: bigint | Position, entries: readonly NewEntry[], options: CallOptions = {}): Promise<AppendResult> {
    checkOptions(options);
    const { logId, nextLsn, incarnation } = toPosition("expectedTail", expectedTail, this.id);
    const messages = encodeEntries(entries, conditionalEntriesMax);
    const size = totalSize(messages);
    if (size > conditionalBytesMax) throw new RangeError(`a conditional append may have ${conditionalBytesMax} bytes, but has ${size}`);

    const request = { log: this.name, ifLogId: logId, ifTail: nextLsn, incarnation, entries: messages, id: randomUUID() };
    const policy = { what: `append to log ${this.name}`, signal: options.signal, conclusive: ["TAIL"] };
    const { fromLsn, toLsn } = await call(this.#nodes, entryService.appendIf, request, policy);
    return { fromLsn, toLsn };
  }

  /** Opens a writer. Keep it for many appends. */
  writer(options: WriterOptions = {}): Promise<Writer> {
    return Writer.open(this.#nodes, this, this.#writers, options);
  }

  /** Returns an iterator over entries, by default over all up to the tail. */
  read(options: ReadOptions = {}): Reader {
    return new Reader(this.#nodes, this, this.#cursors, options);
  }

  async getCursor(name: string, options: CallOptions = {}): Promise<Cursor> {
    checkOptions(options);
    return this.#cursors.get(checkCursorName(name), options.signal);
  }

  /**
   * Moves a cursor forward, and creates it if necessary. It rejects with a FencedError if another Log object,
   * in any process, has opened the cursor since this one did.
   */
  async commitCursor(name: string, position: bigint | Position, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#cursors.commit(checkCursorName(name), toOwnPosition("position", position, this), options.signal);
  }

  async deleteCursor(name: string, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#cursors.delete(checkCursorName(name), options.signal);
  }

  /**
   * Stores a program's state, whole or not at all. `position` is the first LSN that the state does not include.
   * Bytes and arrays are sent again after a failure. Any other source is read only once, so each call needs a new one.
   */
  async saveSnapshot(source: SnapshotSource, position: bigint | Position, options: SaveSnapshotOptions = {}): Promise<void> {
    return saveSnapshot(this.#nodes, this, source, toPosition("position", position, this.id), options);
  }

  /** Returns the newest snapshot. Read its data to the end, or destroy the stream. */
  async readSnapshot(options: CallOptions = {}): Promise<Snapshot> {
    checkOptions(options);
    return readSnapshot(this.#nodes, this, options.signal);
  }
}

/** @internal */
export function infoOf({ name, id, firstLsn, tailLsn }: wire.Log): LogInfo {
  return { name, id, firstLsn, tailLsn };
}
