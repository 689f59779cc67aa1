import { onAbort } from "./abort.js";
import { call } from "./attempts.js";
import { type LogRef, type Position, targetOf, toOwnPosition, type WireStart } from "./entries.js";
import { FencedError } from "./errors.js";
import { isRefusal, unlessGone } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/cursor.js";
import { ReadFrom } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { cursorService, required } from "./rpc.js";

export interface Cursor {
  name: string;
  nextLsn: bigint;
  /** How many LSNs lie between the cursor and the tail. */
  lag: bigint;
  /** The entries from the cursor on are not trimmed. */
  hold: boolean;
}

/** One reader's opening of a cursor. A commit needs its epoch. */
export interface Opening {
  name: string;
  epoch: bigint;
}

/** The key under which a reader's positions carry its opening. A spread copies it, and JSON leaves it out. */
export const openingKey = Symbol("cursor");

/** The cursors of one Log object. It remembers its readers for the commits that do not name one. */
export class Cursors {
  readonly #nodes: Nodes;
  readonly #log: LogRef;
  readonly #newest = new Map<string, Opening>();
  /** Of the readers that have not ended. */
  readonly #reading = new Set<Opening>();

  constructor(nodes: Nodes, log: LogRef) {
    this.#nodes = nodes;
    this.#log = log;
  }

  /** Fences the cursor's earlier readers. A new cursor is created at `start`. The signal must abort when the reader ends. */
  async open(name: string, start: WireStart, signal: AbortSignal): Promise<{ opening: Opening; position: Position }> {
    const { epoch, nextLsn, tombstonesFrom } = await this.#open(name, start, signal);
    const opening = { name, epoch };
    this.#newest.set(name, opening);
    this.#reading.add(opening);
    onAbort(signal, () => this.#reading.delete(opening));
    return { opening, position: { logId: this.#log.id, nextLsn, incarnation: 0n, tombstonesFrom } };
  }

  async commit(name: string, at: bigint | Position, signal: AbortSignal | undefined): Promise<void> {
    const position = toOwnPosition("position", at, this.#log);
    const opening = (at as { [openingKey]?: Opening })[openingKey];
    const epoch = opening?.name === name ? opening.epoch : await this.#impliedEpoch(name, signal);
    await call(this.#nodes, cursorService.commitCursor, { ...position, name, epoch }, { what: this.#what("commit", name), signal, conclusive: [] });
  }

  async delete(name: string, signal: AbortSignal | undefined): Promise<void> {
    const policy = { what: this.#what("delete", name), signal, conclusive: [] };
    await call(this.#nodes, cursorService.deleteCursor, { logId: this.#log.id, name }, policy).catch(unlessGone);
    this.#newest.delete(name);
  }

  async #open(name: string, start: WireStart, signal: AbortSignal | undefined): Promise<wire.Cursor> {
    const request = { ...targetOf(this.#log, start.position), name, start };
    const { cursor } = await call(this.#nodes, cursorService.openCursor, request, { what: this.#what("open", name), signal });
    return required(cursor, "the cursor");
  }

  async get(name: string, signal: AbortSignal | undefined): Promise<wire.Cursor> {
    const request = { logId: this.#log.id, name };
    const { cursor } = await call(this.#nodes, cursorService.getCursor, request, { what: this.#what("get", name), signal });
    return required(cursor, "the cursor");
  }

  async #impliedEpoch(name: string, signal: AbortSignal | undefined): Promise<bigint> {
    const newest = this.#newest.get(name);
    const fencedOneReads = [...this.#reading].some((opening) => opening.name === name && opening !== newest);
    if (fencedOneReads) {
      const problem = "a fenced reader of this Log still reads, and the commit may be its own: pass the position of the reader";
      throw new FencedError(`${this.#what("commit", name)}: ${problem}`);
    }
    if (newest) return newest.epoch;
    try {
      return (await this.get(name, signal)).epoch; // to open the cursor would fence its reader
    } catch (error) {
      if (!isRefusal(error, "NOT_FOUND")) throw error;
      return (await this.#open(name, { from: ReadFrom.READ_FROM_EARLIEST }, signal)).epoch;
    }
  }

  #what(verb: string, name: string): string {
    return `${verb} cursor ${name} of log ${this.#log.name}`;
  }
}

export function cursorOf({ name, nextLsn, lag, hold }: wire.Cursor): Cursor {
  return { name, nextLsn, lag, hold };
}
