import { setImmediate as nextTurn } from "node:timers/promises";
import { abortable, onAbort } from "./abort.js";
import { AppendQueue, stopped } from "./append-queue.js";
import { AppendSession } from "./append-session.js";
import { type CallOptions, checkFlag, checkInteger, checkName, checkOptions, checkUint64, wrongType } from "./arguments.js";
import { call, unknownOutcome } from "./attempts.js";
import { encodeEntry, type LogRef, messageBytesMax, type NewEntry, sizeOf } from "./entries.js";
import { RefusedError } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { Failures, Receipt, reportAtExit } from "./receipt.js";
import { retentionService } from "./rpc.js";

/** The signal covers only the opening. */
export interface WriterOptions extends CallOptions {
  /** A name under which the log counts the stored entries. It fences earlier writers with that name. */
  producer?: string | undefined;
  /** Makes this the log's only writer. The log refuses a term that is lower than one it has seen. */
  term?: bigint | undefined;
  /** Stores no entry after one that has failed. That is the default with `producer`, so that its count has no gap. */
  stopOnError?: boolean | undefined;
  /** The memory for entries that are not durable yet. The default is 64 MiB. */
  maxBufferBytes?: number | undefined;
}

/** Appends entries in the order of its calls, each exactly once. Open one with Log.writer. */
export class Writer {
  /** @internal */
  readonly log: LogRef;
  /** @internal */
  generation = 0n;
  /** @internal */
  failures = new Failures();
  /** @internal */
  readonly queue: AppendQueue;
  /** @internal Why the writer takes no more appends. */
  refusal: Error | undefined;
  readonly #nodes: Nodes;
  readonly #what: string;
  readonly #stopOnError: boolean;
  readonly #maxBufferBytes: number;
  readonly #session: AppendSession;
  readonly #closed: RefusedError;
  #storedAtOpen = 0;
  /** Of the last append in the queue. The queue settles it after all others. */
  #lastReceipt: Receipt | undefined;
  #room: PromiseWithResolvers<void> | undefined;

  /** @internal It takes appends at once, and sends them when the producer is open. */
  constructor(nodes: Nodes, log: LogRef, options: WriterOptions) {
    checkOptions(options, "producer", "term", "stopOnError", "maxBufferBytes");
    options.signal?.throwIfAborted();
    const producer = options.producer === undefined ? undefined : checkName("producer", options.producer);
    const term = options.term === undefined ? 0n : checkUint64("term", options.term);
    this.log = log;
    this.#nodes = nodes;
    this.#what = `append to log ${log.name}`;
    this.#stopOnError = checkFlag("stopOnError", options.stopOnError, producer !== undefined);
    this.#maxBufferBytes = checkInteger("maxBufferBytes", options.maxBufferBytes ?? 64 << 20, 1);
    this.#closed = new RefusedError(`${this.#what}: the writer is closed`, "CLOSED");
    this.queue = new AppendQueue(this.#what, this.#stopOnError);
    const onSettled = (end?: Error) => this.#onSettled(end);
    this.#session = new AppendSession(nodes, { what: this.#what, log, producer, term, queue: this.queue, onSettled });
    reportAtExit(this.queue, this.#session.ended);
  }

  /** @internal */
  async opened({ signal, term }: WriterOptions): Promise<this> {
    const { lastSequence, generation } = await this.#session.opened(signal);
    this.#storedAtOpen = Number(lastSequence);
    if (term !== undefined) this.generation = generation;
    this.#nodes.writers.add(this);
    return this;
  }

  /** How many entries the named producer had stored when this writer was opened. */
  get storedAtOpen(): number {
    return this.#storedAtOpen;
  }

  /**
   * Appends a copy of the entry, and resolves with its LSN once it is durable. Many appends may be in flight.
   * If the buffer is full, it rejects with the reason BUFFER_FULL: await ready to avoid that.
   * The signal ends only the wait, with an UnknownOutcomeError. It does not withdraw the entry.
   */
  append(entry: NewEntry, options?: CallOptions): Promise<bigint> {
    const receipt = new Receipt(this);
    try {
      if (options !== undefined) checkOptions(options);
      const message = encodeEntry(entry);
      const size = sizeOf(message);
      options?.signal?.throwIfAborted();
      this.#admit(size);
      this.#session.add(message, size, receipt);
    } catch (thrown) {
      receipt.reject(thrown as Error);
      if (this.#stopOnError) this.#stop(stopped(this.#what, thrown as Error));
      return receipt;
    }
    this.#lastReceipt = receipt;
    if (!options?.signal) return receipt;
    return receipt.until(options.signal, (reason) => unknownOutcome(this.#what, reason));
  }

  /** Waits until at least half of the buffer is free. It rejects if the writer takes no more appends. */
  async ready(options?: CallOptions): Promise<void> {
    if (options !== undefined) checkOptions(options);
    options?.signal?.throwIfAborted();
    // A loop that only awaits ready would otherwise send nothing until it has filled the buffer.
    if (this.#session.batchDue) await nextTurn();
    while (!this.refusal && !this.#hasRoom) {
      this.#room ??= Promise.withResolvers();
      await abortable(this.#room.promise, options?.signal);
    }
    if (this.refusal) throw this.refusal;
  }

  /** Waits for all earlier appends. It rejects with the first error of an append since the last flush. */
  async flush(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await abortable(this.drained(), options.signal);
    const { first } = this.#takeFailures();
    if (first) throw first;
  }

  /**
   * Waits for all appends, and ends the writer. It rejects if an append has failed that the program has neither awaited
   * nor flushed. If the signal aborts, the writer ends at once, and unanswered appends get an UnknownOutcomeError.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    this.#stop(this.#closed);
    const withdraw = onAbort(options.signal, () => this.#session.end(this.#closed));
    await this.#session.ended;
    withdraw();
    this.#nodes.writers.delete(this);

    const { first, unobserved } = this.#takeFailures();
    if (first && unobserved > 0) throw first;
  }

  /** Resolves if no other writer had taken over when it was called, and otherwise rejects with a FencedError. It stores nothing. */
  async confirm(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await this.#session.confirm(options.signal);
  }

  /** Is Log.trim for a writer with a term. It rejects with a FencedError, and trims nothing, if another writer has taken over. */
  async trim(beforeLsn: bigint, options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    const request = { logId: this.log.id, generation: generationOf(this, this.log), beforeLsn: checkUint64("beforeLsn", beforeLsn) };
    await call(this.#nodes, retentionService.trimLogFenced, request, { what: `trim log ${this.log.name}`, signal: options.signal, conclusive: [] });
  }

  /** Waits until the writer has ended. Unless close has ended it, it rejects with the cause, such as a FencedError. */
  async waitClosed(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    const error = await abortable(this.#session.ended, options.signal);
    if (error !== this.#closed) throw error;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #hasRoom(): boolean {
    return this.queue.bytes <= this.#maxBufferBytes / 2;
  }

  #admit(size: number): void {
    if (size > messageBytesMax) {
      throw new RangeError(`an entry may have ${messageBytesMax} bytes, with 12 more for itself and each header, but has ${size}; use appendValue`);
    }
    if (this.refusal) throw this.refusal;
    if (this.queue.bytes >= this.#maxBufferBytes) {
      const advice = "await writer.ready() before each append, or raise maxBufferBytes";
      throw new RefusedError(`${this.#what}: the buffer of ${this.#maxBufferBytes} bytes is full; ${advice}`, "BUFFER_FULL");
    }
  }

  #takeFailures(): Failures {
    const { failures } = this;
    failures.markReported();
    this.failures = new Failures();
    return failures;
  }

  /** @internal */
  async drained(): Promise<void> {
    await this.#lastReceipt?.settled();
  }

  /** Refuses further appends, and ends the session once the earlier ones are settled. */
  #stop(reason: Error): void {
    this.refusal ??= reason;
    void this.drained().then(() => this.#session.finish(reason));
  }

  #onSettled(end: Error | undefined): void {
    this.refusal ??= end;
    if (!this.#hasRoom) return;
    this.#room?.resolve();
    this.#room = undefined;
  }
}

/** @internal Checks that a writer is the exclusive one of a log. Without a writer, it returns 0. */
export function generationOf(writer: Writer | undefined, log: LogRef): bigint {
  if (writer === undefined) return 0n;
  if (!(writer instanceof Writer)) throw wrongType("writer", "a Writer", writer);
  if (writer.log.id !== log.id || writer.generation === 0n) throw new TypeError(`the writer must be one of log ${log.name}, with a term`);
  return writer.generation;
}
