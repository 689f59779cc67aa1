import timers from "node:timers";
import { status } from "@grpc/grpc-js";
import { onAbort } from "./abort.js";
import type { Append } from "./append-batch.js";
import type { AppendQueue } from "./append-queue.js";
import { Attempts, repeat } from "./attempts.js";
import { type LogRef, pieceBytes } from "./entries.js";
import { UnavailableError } from "./errors.js";
import { earlierRelease, Failure } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { Nodes } from "./nodes.js";
import { entryService, fenceService } from "./rpc.js";

/** With `resume` in the error, these refuse one batch, and the producer may go on. */
const batchRefusals = ["LIMIT", "INVALID"];
/** After these, a stream has stored nothing past the error's last_sequence. */
const finalRefusals = ["FENCED", "DELETED", "UNKNOWN_PRODUCER"];
/** How long a session waits for the node to take its producer back. */
const farewellMs = 1000;

export interface SessionOptions {
  what: string;
  log: LogRef;
  /** Undefined for a writer without a name. */
  producer: string | undefined;
  term: bigint;
  queue: AppendQueue;
  /** Is called after appends have left the queue. The last call has the error that has ended the session. */
  onSettled: (end?: Error) => void;
}

/** One opening of a producer. It carries a queue's batches over one stream after another, as docs/use/grpc.md describes. */
export class AppendSession {
  /** Resolves with the error that has ended the session. All appends are settled by then. */
  readonly ended: Promise<Error>;
  readonly #nodes: Nodes;
  readonly #options: SessionOptions;
  readonly #queue: AppendQueue;
  readonly #attempts: Attempts;
  readonly #firstOpened = Promise.withResolvers<wire.StreamOpened>();
  #opened: wire.StreamOpened | undefined;
  #resume = "";
  /** Is set while a stream is open. */
  #open: { send: (request: Buffer) => void; finish: () => void } | undefined;
  /** Why the session ends with its present stream. */
  #finishing: Error | undefined;
  /** The size of the entries that were added in this turn of the event loop. */
  #addedBytes = 0;
  #lastSize = 0;
  #streamRefused = false;

  constructor(nodes: Nodes, options: SessionOptions) {
    this.#nodes = nodes;
    this.#options = options;
    this.#queue = options.queue;
    this.#attempts = new Attempts(nodes, options.what, undefined);
    this.#attempts.startTimer();
    this.ended = this.#run().catch((thrown: unknown) => this.#fail(thrown as Error));
  }

  /** Waits until the producer is open. */
  opened(signal: AbortSignal | undefined): Promise<wire.StreamOpened> {
    const withdraw = onAbort(signal, (reason) => this.end(reason));
    return Promise.race([this.#firstOpened.promise, this.ended.then((error) => Promise.reject(error))]).finally(withdraw);
  }

  /** This turn of the event loop has filled a batch: another entry like the last would not fit. */
  get batchDue(): boolean {
    return this.#addedBytes + this.#lastSize > pieceBytes;
  }

  add(entry: wire.Entry, size: number, append: Append): void {
    this.#queue.add(entry, size, append);
    this.#attempts.startTimer();
    const sendScheduled = this.#addedBytes > 0;
    this.#addedBytes += size;
    this.#lastSize = size;
    if (sendScheduled) return;
    // The appends of one turn of the event loop share a batch.
    timers.setImmediate(() => {
      this.#addedBytes = 0;
      this.#sendBatches();
    });
  }

  /** Ends the session without waiting for answers. */
  end(reason: Error): void {
    this.#attempts.end(reason);
  }

  /** Ends a session whose appends are all settled. It gives an anonymous producer back to the log. */
  finish(reason: Error): void {
    if (this.#finishing) return;
    this.#finishing = reason;
    if (this.#open && this.#options.producer === undefined) this.#open.finish();
    else this.end(reason);
    timers.setTimeout(() => this.end(reason), Math.min(farewellMs, this.#nodes.timeoutMs)).unref();
  }

  confirm(signal: AbortSignal | undefined): Promise<void> {
    const what = `confirm the writer of log ${this.#options.log.name}`;
    return repeat(this.#nodes, { what, signal }, async (node, attempts) => {
      this.#attempts.signal.throwIfAborted();
      const claim = this.#opened as wire.StreamOpened;
      if (this.#options.producer !== undefined && claim.producerId === 0n) throw earlierRelease(what, "confirm for a named producer");
      const { failures } = await node.unary(fenceService.checkFences, { confirm: true, claims: [claim] }, attempts);
      if (!failures[0]) return;
      const failure = new Failure(node.address, { code: status.ABORTED, details: "" }, failures[0].error);
      // A refusal raises the writer's own epoch. If another writer has raised it, the session ends within a second.
      failure.temporary ||= failure.reason === "UNAVAILABLE" || failure.details.what === "producer epoch";
      throw failure;
    });
  }

  async #run(): Promise<never> {
    while (true) {
      try {
        await this.#stream();
      } catch (thrown) {
        if (this.#finishing) throw this.#finishing;
        const mended = thrown instanceof Failure && this.#mend(thrown);
        if (!mended) await this.#attempts.retry(thrown);
      }
    }
  }

  /** Runs one stream, and throws why it has ended. */
  async #stream(): Promise<never> {
    const { what, log, producer = "", term } = this.#options;
    this.#queue.rewind();
    const node = await this.#attempts.node();
    const { call, ended } = node.stream(entryService.appendStream, this.#attempts);
    const send = this.#nodes.tailStarts.before(log.name, (request) => call.write(request));
    // The responses are taken at once, so that an error rarely overtakes them.
    call.on("data", ({ opened, appended }: wire.AppendStreamResponse) => {
      try {
        if (opened) this.#onOpened(opened);
        if (appended) this.#settle(() => this.#queue.acknowledge(appended));
        this.#open ??= { send, finish: () => call.end(entryService.appendStream.encode({ finish: {} })) };
        this.#sendBatches();
      } catch (thrown) {
        this.end(thrown as Error);
      }
    });
    call.write(entryService.appendStream.encode({ open: { logId: log.id, producer, exclusive: term > 0n, term, resume: this.#resume } }));
    const failure = await ended;
    this.#open = undefined;
    throw failure ?? new UnavailableError(`${what}: ${node.address} has ended the stream without an error`);
  }

  #onOpened(opened: wire.StreamOpened): void {
    if (this.#resume === "") this.#queue.startAfter(opened.lastSequence);
    this.#queue.noteStored(opened.lastSequence);
    this.#resume = opened.resume;
    this.#opened = opened;
    this.#firstOpened.resolve(opened);
    // While appends wait, only an answer counts as progress: a node may open streams and store nothing.
    if (this.#queue.empty) this.#attempts.progressed();
  }

  /** Makes a change of the queue, which is progress if it settles appends. */
  #settle(change: () => void): void {
    const bytesBefore = this.#queue.bytes;
    change();
    if (this.#queue.bytes === bytesBefore) return;
    this.#attempts.progressed();
    if (!this.#queue.empty) this.#attempts.startTimer();
    this.#options.onSettled();
  }

  #sendBatches(): void {
    while (this.#open && !this.#attempts.signal.aborted) {
      const request = this.#queue.take();
      if (!request) return;
      this.#open.send(request);
    }
  }

  /** Takes note of what a failure says, and reports whether the next stream can begin at once. */
  #mend(failure: Failure): boolean {
    const { resume, lastSequence, conflict: logClosed } = failure.details;
    const { what, producer } = this.#options;
    if (failure.message.includes("needs the name of its producer")) throw earlierRelease(what, "writers without a name");
    if (resume !== "") this.#resume = resume;
    if (lastSequence === undefined) return false;
    this.#queue.noteStored(lastSequence);

    const batchRefused = resume !== "" && batchRefusals.includes(failure.reason);
    const forgotten = resume !== "" && failure.reason === "UNKNOWN_PRODUCER" && producer === undefined;
    const error = failure.toError(what);
    const goesOn = forgotten || (batchRefused && !logClosed);
    if (forgotten) this.#settle(() => this.#queue.changeProducer(lastSequence, error));
    else if (goesOn) this.#settle(() => this.#queue.refuseAfter(lastSequence, error));
    else this.#streamRefused = batchRefused || finalRefusals.includes(failure.reason);
    return goesOn;
  }

  #fail(error: Error): Error {
    this.end(error);
    this.#queue.fail(error, this.#streamRefused);
    this.#options.onSettled(error);
    return error;
  }
}
