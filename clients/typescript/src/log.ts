import { type CallOptions, checkFlag, checkName, checkOptions, checkUint64, type FreshOptions } from "./arguments.js";
import { call, type Policy } from "./attempts.js";
import { appendIf, type AppendIfOptions } from "./conditional.js";
import { type Cursor, cursorOf, Cursors } from "./cursors.js";
import { type AppendResult, encodeStart, type NewEntry, type Position, type Start, targetOf, toOwnPosition, toPosition } from "./entries.js";
import { RefusedError, UnavailableError } from "./errors.js";
import { isRefusal } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { Reader, type ReadOptions } from "./reader.js";
import { byName, cursorService, forkService, logService, required } from "./rpc.js";
import { decodeSettings, encodeSettings, type LogConfig, type LogSettings, settingNames } from "./settings.js";
import { appendShared } from "./shared-writers.js";
import { readSnapshot, saveSnapshot, type SaveSnapshotOptions, type Snapshot } from "./snapshots.js";
import type { Source } from "./transfers.js";
import { appendValue, type AppendValueOptions } from "./values.js";
import { Writer, type WriterOptions } from "./writer.js";

export interface LogInfo {
  name: string;
  id: bigint;
  /** The first LSN that is left. */
  firstLsn: bigint;
  /** The LSN after the last durable entry. */
  tailLsn: bigint;
  /** The log takes no more entries. */
  closed: boolean;
  config: LogConfig;
}

/** One log. It needs no closing. If the log is deleted, its calls fail, even if a new log gets the name. */
export class Log {
  readonly name: string;
  readonly id: bigint;
  readonly #nodes: Nodes;
  readonly #cursors: Cursors;

  /** @internal */
  constructor(nodes: Nodes, log: wire.Log) {
    this.name = log.name;
    this.id = log.id;
    this.#nodes = nodes;
    this.#cursors = new Cursors(nodes, this);
  }

  async info(options: FreshOptions = {}): Promise<LogInfo> {
    const policy = this.#policy("describe", options, "linearizable");
    const allowStale = !checkFlag("linearizable", options.linearizable, true);
    const { log } = await call(this.#nodes, logService.getLog, { id: this.id, allowStale }, policy);
    return infoOf(required(log, "the log"), allowStale);
  }

  /** Changes the settings that are given, and keeps all others. `encrypt` must be as it is. */
  async configure(options: LogSettings & CallOptions): Promise<void> {
    const policy = this.#policy("configure", options, ...settingNames);
    const changes = encodeSettings(options);
    while (true) {
      const { log } = await call(this.#nodes, logService.getLog, { id: this.id, idOnly: true }, policy);
      const { config, configVersion } = required(log, "the log");
      const changesEncryption = changes.encrypt !== undefined && changes.encrypt !== config?.encrypt; // the node would ignore it
      if (changesEncryption) throw new RefusedError(`${policy.what}: encrypt is decided when a log is created, and cannot change`, "INVALID");
      const request = { logId: this.id, configVersion, config: { ...config, ...changes } };
      try {
        await call(this.#nodes, logService.configureLog, request, { ...policy, conclusive: ["STALE"], setsTtl: "ttlMicros" in changes });
        return;
      } catch (error) {
        if (!isRefusal(error, "STALE")) throw error;
      }
    }
  }

  /** Creates a log with this one's settings, which shares its entries before `at`. The default is the tail. */
  async fork(name: string, options: CallOptions & { at?: bigint | Position | undefined } = {}): Promise<Log> {
    const policy = this.#policy("fork", options, "at");
    const atLsn = options.at === undefined ? 0n : toOwnPosition("at", options.at, this).nextLsn;
    const request = { logId: this.id, name: checkName("the fork's name", name), atLsn };
    const { log } = await call(this.#nodes, forkService.forkLog, request, { ...policy, conclusive: [] });
    return new Log(this.#nodes, required(log, "the fork"));
  }

  /** Returns the LSN after all entries that were acknowledged before the call. */
  async tail(options: FreshOptions = {}): Promise<bigint> {
    const policy = this.#policy("get the tail of", options, "linearizable");
    const linearizable = checkFlag("linearizable", options.linearizable, true);
    const { tailLsn } = await call(this.#nodes, logService.getTail, { logId: this.id, level: { linearizable, allowStale: !linearizable } }, policy);
    return tailLsn;
  }

  /** Removes the entries before an LSN. */
  async trim(beforeLsn: bigint, options: CallOptions = {}): Promise<void> {
    const request = { logId: this.id, beforeLsn: checkUint64("beforeLsn", beforeLsn) };
    await call(this.#nodes, logService.trimLog, request, { ...this.#policy("trim", options), conclusive: [] });
  }

  /** Appends an entry exactly once, and resolves with its LSN once it is durable. Calls may overlap, and keep their order. */
  append(entry: NewEntry, options?: CallOptions): Promise<bigint> {
    return appendShared(this.#nodes, this, entry, options);
  }

  /** Appends one value of up to 2 GiB, whole or not at all, and resolves with its LSN. */
  appendValue(source: Source, options: AppendValueOptions = {}): Promise<bigint> {
    return appendValue(this.#nodes, this, source, options);
  }

  /**
   * Appends all entries if the first of them gets the expected LSN. Otherwise it rejects with a TailMismatchError.
   * The first entry gets the header wpd.id, and wpd.count if there are several.
   */
  async appendIf(expectedTail: bigint | Position, entries: readonly NewEntry[], options: AppendIfOptions = {}): Promise<AppendResult> {
    checkOptions(options, "id");
    return appendIf(this.#nodes, this, expectedTail, entries, options);
  }

  /** Opens a writer, for what append lacks: a bounded buffer, a producer's name or a term. */
  async writer(options: WriterOptions = {}): Promise<Writer> {
    return new Writer(this.#nodes, this, options).opened(options);
  }

  /** Returns an iterator over entries, by default over all up to the tail. */
  read(options: ReadOptions = {}): Reader {
    return new Reader(this.#nodes, this, this.#cursors, options);
  }

  async getCursor(name: string, options: CallOptions = {}): Promise<Cursor> {
    checkOptions(options);
    return cursorOf(await this.#cursors.get(checkName("the cursor's name", name), options.signal));
  }

  /** Iterates over the log's cursors in the order of their names. */
  async *listCursors(options: CallOptions = {}): AsyncGenerator<Cursor, void> {
    const policy = this.#policy("list the cursors of", options);
    const list = async (after: string) => (await call(this.#nodes, cursorService.listCursors, { logId: this.id, after }, policy)).cursors;
    for await (const cursor of byName(list)) yield cursorOf(cursor);
  }

  /** Creates a cursor or moves it anywhere, which fences its reader. Without `hold`, that setting stays as it is. */
  async setCursor(name: string, to: Start, options: CallOptions & { hold?: boolean | undefined } = {}): Promise<void> {
    const policy = this.#policy(`set cursor ${checkName("the cursor's name", name)} of`, options, "hold");
    const start = encodeStart("to", to, this.id);
    const hold = options.hold === undefined ? undefined : checkFlag("hold", options.hold);
    await call(this.#nodes, cursorService.setCursor, { ...targetOf(this, start.position), name, to: start, hold }, { ...policy, conclusive: [] });
  }

  /**
   * Moves a cursor forward to its reader's position. It rejects with a FencedError if the cursor has got a newer reader.
   * Any other position or LSN counts as that of this Log's last reader of the cursor. If the Log has had none, the commit
   * fences no reader, and creates the cursor if necessary.
   */
  async commitCursor(name: string, position: bigint | Position, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#cursors.commit(checkName("the cursor's name", name), position, options.signal);
  }

  async deleteCursor(name: string, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#cursors.delete(checkName("the cursor's name", name), options.signal);
  }

  /** Stores a program's state, whole or not at all. `position` is the first LSN that the state does not include. */
  async saveSnapshot(source: Source, position: bigint | Position, options: SaveSnapshotOptions = {}): Promise<void> {
    return saveSnapshot(this.#nodes, this, source, toPosition("position", position, this.id), options);
  }

  /** Returns the newest snapshot. Read its data to the end, or destroy the stream. */
  async readSnapshot(options: CallOptions = {}): Promise<Snapshot> {
    checkOptions(options);
    return readSnapshot(this.#nodes, this, options.signal);
  }

  /** Checks the options of a call, and names it. */
  #policy(action: string, options: CallOptions, ...known: string[]): Policy {
    checkOptions(options, ...known);
    return { what: `${action} log ${this.name}`, signal: options.signal };
  }
}

/** @internal */
export function infoOf(log: wire.Log, allowStale: boolean): LogInfo {
  const { name, id, firstLsn, tailLsn, tailUnconfirmed, closed } = log;
  // A node of 0.8.0 does not fail the call.
  if (tailUnconfirmed && !allowStale) {
    throw new UnavailableError(`the writer node of log ${name} has not confirmed its tail; linearizable: false accepts an older one`);
  }
  return { name, id, firstLsn, tailLsn, closed, config: decodeSettings(log) };
}
