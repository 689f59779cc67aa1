import { setImmediate as nextTurn } from "node:timers/promises";
import { abortable, ignore, onAbort } from "./abort.js";
import { AppendQueue, stopped } from "./append-queue.js";
import { AppendSession } from "./append-session.js";
import { type CallOptions, checkFlag, checkInteger, checkName, checkOptions, checkUint64 } from "./arguments.js";
import { unknownOutcome } from "./attempts.js";
import { encodeEntry, type LogRef, messageBytesMax, type NewEntry, sizeOf } from "./entries.js";
import { RefusedError } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { Failures, Receipt, reportAtExit } from "./receipt.js";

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
  readonly #what: string;
  readonly #stopOnError: boolean;
  readonly #maxBufferBytes: number;
  readonly #queue: AppendQueue;
  readonly #session: AppendSession;
  readonly #closed: RefusedError;
  /** The client's writers that it must close. */
  readonly #open: Set<Writer>;
  #storedAtOpen = 0;
  /** Why the writer takes no more appends. */
  #refusal: Error | undefined;
  /** Of the last append in the queue. The queue settles it after all others. */
  #lastReceipt: Receipt | undefined;
  #room: PromiseWithResolvers<void> | undefined;
  #closing: Promise<void> | undefined;

  /** @internal */
  static async open(nodes: Nodes, log: LogRef, open: Set<Writer>, options: WriterOptions): Promise<Writer> {
    checkOptions(options, "producer", "term", "stopOnError", "maxBufferBytes");
    options.signal?.throwIfAborted();
    const writer = new Writer(nodes, log, open, options);
    const opened = await writer.#session.opened(options.signal);
    writer.#storedAtOpen = Number(opened.lastSequence);
    if (options.term !== undefined) writer.generation = opened.generation;
    open.add(writer);
    return writer;
  }

  private constructor(nodes: Nodes, log: LogRef, open: Set<Writer>, options: WriterOptions) {
    const what = `append to log ${log.name}`;
    const producer = options.producer === undefined ? undefined : checkName("producer", options.producer);
    const term = options.term === undefined ? 0n : checkUint64("term", options.term);
    this.log = log;
    this.#what = what;
    this.#open = open;
    this.#stopOnError = checkFlag("stopOnError", options.stopOnError, producer !== undefined);
    this.#maxBufferBytes = checkInteger("maxBufferBytes", options.maxBufferBytes ?? 64 << 20, 1);
    this.#closed = new RefusedError(`${what}: the writer is closed`, "CLOSED");
    this.#queue = new AppendQueue(what, this.#stopOnError);
    const onSettled = (end?: Error) => this.#onSettled(end);
    this.#session = new AppendSession(nodes, { what, log, producer, term, queue: this.#queue, onSettled });
    reportAtExit(this.#queue, this.#session.ended);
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
    while (!this.#refusal && !this.#hasRoom) {
      this.#room ??= Promise.withResolvers();
      await abortable(this.#room.promise, options?.signal);
    }
    if (this.#refusal) throw this.#refusal;
  }

  /** Waits for all earlier appends. It rejects with the first error of an append since the last flush. */
  async flush(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    await abortable(this.#drained(), options.signal);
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
    this.#closing ??= this.#session.ended.then(() => this.#session.cleanUp());
    await this.#session.ended;
    withdraw();
    await abortable(this.#closing, options.signal).catch(ignore); // the signal only shortens the cleanup
    this.#open.delete(this);

    const { first, unobserved } = this.#takeFailures();
    if (first && unobserved > 0) throw first;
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
    return this.#queue.bytes <= this.#maxBufferBytes / 2;
  }

  #admit(size: number): void {
    if (size > messageBytesMax) {
      throw new RangeError(`an entry may have ${messageBytesMax} bytes, with 12 more for itself and each header, but has ${size}; split it`);
    }
    if (this.#refusal) throw this.#refusal;
    if (this.#queue.bytes >= this.#maxBufferBytes) {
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

  async #drained(): Promise<void> {
    await this.#lastReceipt?.settled();
  }

  /** Refuses further appends, and ends the session once the earlier ones are settled. */
  #stop(reason: Error): void {
    this.#refusal ??= reason;
    void this.#drained().then(() => this.#session.end(reason));
  }

  #onSettled(end: Error | undefined): void {
    this.#refusal ??= end;
    if (!this.#hasRoom) return;
    this.#room?.resolve();
    this.#room = undefined;
  }
}
