import { randomUUID } from "node:crypto";
import { type CallOptions, checkCursorName, checkFlag, checkOptions, checkUint64, type FreshOptions } from "./arguments.js";
import { call } from "./attempts.js";
import { type Cursor, Cursors, openingOf } from "./cursors.js";
import { type AppendResult, encodeEntries, type NewEntry, type Position, toOwnPosition, toPosition, totalSize } from "./entries.js";
import { UnavailableError } from "./errors.js";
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

  async info(options: FreshOptions = {}): Promise<LogInfo> {
    checkOptions(options, "linearizable");
    const allowStale = !checkFlag("linearizable", options.linearizable, true);
    const policy = { what: `describe log ${this.name}`, signal: options.signal };
    const { log } = await call(this.#nodes, logService.getLog, { id: this.id, allowStale }, policy);
    return infoOf(required(log, "the log"), allowStale);
  }

  /** Returns the LSN after all entries that were acknowledged before the call. */
  async tail(options: FreshOptions = {}): Promise<bigint> {
    checkOptions(options, "linearizable");
    const linearizable = checkFlag("linearizable", options.linearizable, true);
    const policy = { what: `get the tail of log ${this.name}`, signal: options.signal };
    const { tailLsn } = await call(this.#nodes, logService.getTail, { logId: this.id, level: { linearizable, allowStale: !linearizable } }, policy);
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
    const after = this.#nodes.tailStarts.of(this.name);
    const policy = { what: `append to log ${this.name}`, signal: options.signal, after, conclusive: ["TAIL"] };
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
   * Moves a cursor forward to its reader's position. It rejects with a FencedError if the cursor has got a newer reader.
   * Any other position or LSN counts as that of this Log's last reader of the cursor. If the Log has had none, the commit
   * fences no reader, and creates the cursor if necessary.
   */
  async commitCursor(name: string, position: bigint | Position, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#cursors.commit(checkCursorName(name), toOwnPosition("position", position, this), openingOf(position), options.signal);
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
export function infoOf({ name, id, firstLsn, tailLsn, tailUnconfirmed }: wire.Log, allowStale: boolean): LogInfo {
  // A node of 0.8.0 does not fail the call.
  if (tailUnconfirmed && !allowStale) {
    throw new UnavailableError(`the writer node of log ${name} has not confirmed its tail; linearizable: false accepts an older one`);
  }
  return { name, id, firstLsn, tailLsn };
}
