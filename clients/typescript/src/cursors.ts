import { call } from "./attempts.js";
import { type LogRef, type Position, targetOf } from "./entries.js";
import { unlessGone } from "./failure.js";
import { ReadFrom } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { cursorService, required } from "./rpc.js";

export interface Cursor {
  nextLsn: bigint;
  /** How many LSNs lie between the cursor and the tail. */
  lag: bigint;
}

/** The cursors of one Log object. It remembers the epoch under which it last opened each, because a commit needs that. */
export class Cursors {
  readonly #nodes: Nodes;
  readonly #log: LogRef;
  readonly #epochs = new Map<string, bigint>();

  constructor(nodes: Nodes, log: LogRef) {
    this.#nodes = nodes;
    this.#log = log;
  }

  /** Fences the cursor's earlier readers, and returns its position. A new cursor is created at `start`. */
  async open(name: string, start: Position | ReadFrom, signal: AbortSignal | undefined): Promise<Position> {
    const logId = this.#log.id;
    const request =
      typeof start === "object"
        ? { ...targetOf(this.#log, start), name, start: { from: ReadFrom.READ_FROM_LSN, value: start.nextLsn } }
        : { logId, name, start: { from: start } };
    const response = await call(this.#nodes, cursorService.openCursor, request, { what: this.#what("open", name), signal });
    const { epoch, nextLsn } = required(response.cursor, "the cursor");
    this.#epochs.set(name, epoch);
    return { logId, nextLsn, incarnation: 0n };
  }

  async get(name: string, signal: AbortSignal | undefined): Promise<Cursor> {
    const request = { logId: this.#log.id, name };
    const response = await call(this.#nodes, cursorService.getCursor, request, { what: this.#what("get", name), signal });
    const { nextLsn, lag } = required(response.cursor, "the cursor");
    return { nextLsn, lag };
  }

  async commit(name: string, position: Position, signal: AbortSignal | undefined): Promise<void> {
    if (!this.#epochs.has(name)) await this.open(name, ReadFrom.READ_FROM_EARLIEST, signal);
    const request = { ...position, name, epoch: this.#epochs.get(name) };
    await call(this.#nodes, cursorService.commitCursor, request, { what: this.#what("commit", name), signal, conclusive: [] });
  }

  async delete(name: string, signal: AbortSignal | undefined): Promise<void> {
    const policy = { what: this.#what("delete", name), signal, conclusive: [] };
    await call(this.#nodes, cursorService.deleteCursor, { logId: this.#log.id, name }, policy).catch(unlessGone);
    this.#epochs.delete(name);
  }

  #what(verb: string, name: string): string {
    return `${verb} cursor ${name} of log ${this.#log.name}`;
  }
}
