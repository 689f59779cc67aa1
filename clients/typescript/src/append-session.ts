import { onAbort } from "./abort.js";
import type { Append } from "./append-batch.js";
import type { AppendQueue } from "./append-queue.js";
import { Attempts } from "./attempts.js";
import { type LogRef, pieceBytes } from "./entries.js";
import { UnavailableError } from "./errors.js";
import { Failure } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { Nodes } from "./nodes.js";
import { entryService } from "./rpc.js";
import { deleteAbandoned, deleteTemporary, temporaryName } from "./temporary-producers.js";

/** With `resume` in the error, these refuse one batch, and the producer may go on. */
const batchRefusals = ["LIMIT", "INVALID"];
/** After these, a stream has stored nothing past the error's last_sequence. */
const finalRefusals = ["FENCED", "DELETED", "UNKNOWN_PRODUCER"];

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
  #producer: string;
  #resume = "";
  /** Is set while a stream is open. */
  #send: ((request: Buffer) => void) | undefined;
  /** The size of the entries that were added in this turn of the event loop. */
  #addedBytes = 0;
  #lastSize = 0;
  /** A refusal that lacked last_sequence. The next stream's opened has it. */
  #refusal: Failure | undefined;
  #streamRefused = false;

  constructor(nodes: Nodes, options: SessionOptions) {
    this.#nodes = nodes;
    this.#options = options;
    this.#queue = options.queue;
    this.#producer = options.producer ?? temporaryName();
    this.#attempts = new Attempts(nodes, options.what, undefined);
    this.#attempts.startTimer();
    this.ended = this.#run().catch((thrown: unknown) => this.#finish(thrown as Error));
  }

  /** Waits until the producer is open. */
  async opened(signal: AbortSignal | undefined): Promise<wire.StreamOpened> {
    const withdraw = onAbort(signal, (reason) => this.end(reason));
    const result = await Promise.race([this.#firstOpened.promise, this.ended.then((error) => ({ error }))]);
    withdraw();
    if ("error" in result) throw result.error;
    return result;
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
    setImmediate(() => {
      this.#addedBytes = 0;
      this.#sendBatches();
    });
  }

  /** Ends the session without waiting for answers. */
  end(reason: Error): void {
    this.#attempts.end(reason);
  }

  /** Frees the name of a writer that has none of its own. The session must have ended. */
  async cleanUp(): Promise<void> {
    if (this.#options.producer === undefined) await deleteTemporary(this.#nodes, this.#options.log.id, this.#producer);
  }

  async #run(): Promise<never> {
    while (true) {
      try {
        await this.#stream();
      } catch (thrown) {
        const mended = thrown instanceof Failure && (await this.#mend(thrown));
        if (!mended) await this.#attempts.retry(thrown);
      }
    }
  }

  /** Runs one stream, and throws why it has ended. */
  async #stream(): Promise<never> {
    const { what, log, term } = this.#options;
    this.#queue.rewind();
    const node = await this.#attempts.node();
    const receive = ({ opened, appended }: wire.AppendStreamResponse) => {
      try {
        if (opened) this.#onOpened(opened, this.#nodes.tailStarts.before(log.name, stream.send));
        if (appended) this.#onAppended(appended);
        this.#sendBatches();
      } catch (thrown) {
        this.end(thrown as Error);
      }
    };
    const stream = node.duplex(entryService.appendStream, receive, this.#attempts);
    const open = { log: "", logId: log.id, producer: this.#producer, exclusive: term > 0n, term, resume: this.#resume };
    stream.send(entryService.appendStream.encode({ open }));
    const end = await stream.ended;
    this.#send = undefined;
    throw end instanceof Failure ? end : new UnavailableError(`${what}: ${node.address} has ended the stream without an error`);
  }

  #onOpened(opened: wire.StreamOpened, send: (request: Buffer) => void): void {
    if (this.#resume === "") this.#queue.startAfter(opened.lastSequence);
    this.#queue.noteStored(opened.lastSequence);
    this.#resume = opened.resume;
    this.#send = send;
    this.#firstOpened.resolve(opened);
    if (this.#refusal) this.#onRefusal(this.#refusal, opened.lastSequence);
    // While appends wait, only an answer counts as progress: a node may open streams and store nothing.
    if (this.#queue.empty) this.#attempts.progressed();
  }

  #onAppended(appended: wire.StreamAppended): void {
    this.#queue.acknowledge(appended);
    this.#onProgress();
  }

  #onRefusal(refusal: Failure, lastSequence: bigint): void {
    const bytesBefore = this.#queue.bytes;
    this.#refusal = undefined;
    this.#queue.refuseAfter(lastSequence, refusal.toError(this.#options.what));
    if (this.#queue.bytes < bytesBefore) this.#onProgress();
  }

  #onProgress(): void {
    this.#attempts.progressed();
    if (!this.#queue.empty) this.#attempts.startTimer();
    this.#options.onSettled();
  }

  #sendBatches(): void {
    while (this.#send && !this.#attempts.signal.aborted) {
      const request = this.#queue.take();
      if (!request) return;
      this.#send(request);
    }
  }

  /** Takes note of what a failure says, and reports whether the next stream can begin at once. */
  async #mend(failure: Failure): Promise<boolean> {
    const { resume, lastSequence, conflict: logClosed } = failure.details;
    const { log, producer, term } = this.#options;
    if (resume !== "") this.#resume = resume;
    if (lastSequence !== undefined) this.#queue.noteStored(lastSequence);

    const batchRefused = resume !== "" && batchRefusals.includes(failure.reason);
    if (batchRefused && !logClosed) {
      if (lastSequence === undefined) this.#refusal = failure;
      else this.#onRefusal(failure, lastSequence);
      return true;
    }
    this.#streamRefused = lastSequence !== undefined && (batchRefused || finalRefusals.includes(failure.reason));

    const noRoomForName = failure.reason === "LIMIT" && this.#resume === "";
    if (noRoomForName) return deleteAbandoned(this.#nodes, log.id, this.#attempts.signal);

    // A made-up name can expire or count as abandoned while its writer is idle. To open with a term again would fence.
    const nameLost = failure.reason === "UNKNOWN_PRODUCER" && producer === undefined && term === 0n;
    if (nameLost && this.#queue.takeBack(this.#streamRefused)) {
      this.#producer = temporaryName();
      this.#resume = "";
      this.#streamRefused = false;
      return true;
    }
    return false;
  }

  #finish(error: Error): Error {
    this.end(error);
    this.#queue.fail(error, this.#streamRefused);
    this.#options.onSettled(error);
    return error;
  }
}
