import { type Append, type Batch, BatchBuilder, encodeRequest, split } from "./append-batch.js";
import { unknownOutcome } from "./attempts.js";
import { RefusedError, UnknownOutcomeError, WpdError } from "./errors.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";

/** The log remembers the LSNs of so many batches of a producer. */
const unansweredMax = 64;
/** About what the objects of one append take beside its bytes. */
const appendOverheadBytes = 256;

interface SentBatch extends Batch {
  sequence: bigint;
  /** On how many streams it was sent. */
  copies: number;
}

/**
 * A writer's appends that have no verdict yet. It forms batches, numbers them, and settles the appends in their order.
 * It does no I/O.
 *
 * A batch that was sent keeps its entries and its sequence until it is answered, or a refusal has voided its copies.
 */
export class AppendQueue {
  /** The memory that the appends take. */
  bytes = 0;
  readonly #what: string;
  readonly #stopOnError: boolean;
  /** The appends are in sent, unsent and builder, from the oldest to the newest. */
  #sent: SentBatch[] = [];
  #unsent: Batch[] = [];
  #builder = new BatchBuilder();
  /** How many of the sent batches the present stream has carried. */
  #onStream = 0;
  #nextSequence = 1n;
  /** The producer's entries up to this sequence are stored, even if their answers are missing. */
  #storedSequence = 0n;
  /** Why the batch after storedSequence was refused. It is kept until the earlier batches have their answers. */
  #refusal: WpdError | undefined;

  constructor(what: string, stopOnError: boolean) {
    this.#what = what;
    this.#stopOnError = stopOnError;
  }

  get empty(): boolean {
    return this.bytes === 0;
  }

  get appends(): Append[] {
    return [...this.#sent, ...this.#unsent, this.#builder].flatMap((batch) => batch.appends);
  }

  /** `size` is the entry's sizeOf. */
  add(entry: wire.Entry, size: number, append: Append): void {
    if (!this.#builder.fits(size)) this.#finishBatch();
    this.#builder.add(entry, size, append);
    this.bytes += size + appendOverheadBytes;
  }

  /** Begins to number the entries of a newly opened producer. */
  startAfter(lastSequence: bigint): void {
    this.#storedSequence = lastSequence;
    this.#nextSequence = lastSequence + 1n;
  }

  /** Makes take begin with the oldest unanswered batch again, for a new stream. */
  rewind(): void {
    this.#onStream = 0;
  }

  /** Returns the request with the next batch, if there is one and the stream has room. */
  take(): Buffer | undefined {
    const batch = this.#sent[this.#onStream] ?? this.#numberNext();
    if (!batch) return undefined;
    // After a refusal, the stored batches go alone. A second refusal would make the log forget their LSNs.
    if (this.#refusal && !this.#isStored(batch)) return undefined;
    this.#onStream++;
    batch.copies++;
    return encodeRequest(batch, batch.sequence);
  }

  /** Settles the oldest batch with its answer. */
  acknowledge({ sequence, fromLsn }: wire.StreamAppended): void {
    const batch = this.#sent[0];
    if (batch?.sequence !== sequence) throw new WpdError(`${this.#what}: the node has answered sequence ${sequence} out of turn`);
    this.#sent.shift();
    this.#onStream--;
    if (fromLsn === 0n) {
      this.#reject(batch, this.#storedWithoutLsn());
    } else {
      let lsn = fromLsn;
      for (const append of batch.appends) append.resolve(lsn++);
      this.#release(batch);
    }
    this.#applyRefusal();
  }

  /** Notes that the producer's entries up to a sequence are stored. */
  noteStored(sequence: bigint): void {
    if (sequence > this.#storedSequence) this.#storedSequence = sequence;
  }

  /** Notes that the batches after a sequence are not stored and never will be, and why the first of them was refused. */
  refuseAfter(sequence: bigint, error: WpdError): void {
    this.noteStored(sequence);
    this.#refusal = error;
    this.#applyRefusal();
  }

  /** Goes on with another producer, because the log has forgotten this one. It throws if the writer must stop. */
  changeProducer(lastSequence: bigint, error: WpdError): void {
    const bytesBefore = this.bytes;
    this.#takeBack(error, true);
    this.startAfter(lastSequence);
    if (this.#stopOnError && this.bytes < bytesBefore) throw stopped(this.#what, error);
  }

  /**
   * Settles all appends of a writer that has ended. `error` goes to those that are certainly not stored.
   * `streamRefused` says that the present stream has stored nothing after the sequence that was last noted.
   */
  fail(error: Error, streamRefused: boolean): void {
    this.#takeBack(error, streamRefused);
    this.#finishBatch();
    for (const batch of this.#unsent) this.#reject(batch, error);
    this.#unsent = [];
  }

  /** Makes the sent batches unsent, and rejects those among them that may be stored. */
  #takeBack(error: Error, streamRefused: boolean): void {
    const voided: Batch[] = [];
    for (const [index, batch] of this.#sent.entries()) {
      const onlyOnThisStream = index < this.#onStream && batch.copies === 1;
      if (this.#isStored(batch)) this.#reject(batch, this.#storedWithoutLsn(error));
      else if (this.#refusal || (streamRefused && onlyOnThisStream)) voided.push(batch);
      else this.#reject(batch, unknownOutcome(this.#what, error));
    }
    this.#sent = [];
    this.#unsent = [...voided, ...this.#unsent];
    this.#refusal = undefined;
  }

  #finishBatch(): void {
    if (this.#builder.appends.length > 0) this.#unsent.push(this.#builder.finish());
  }

  #numberNext(): SentBatch | undefined {
    if (this.#refusal || this.#sent.length >= unansweredMax) return undefined;
    if (this.#unsent.length === 0) this.#finishBatch();
    const next = this.#unsent.shift();
    if (!next) return undefined;
    const batch = { ...next, sequence: this.#nextSequence, copies: 0 };
    this.#nextSequence += BigInt(batch.appends.length);
    this.#sent.push(batch);
    return batch;
  }

  /** Takes back the refused batch and those after it, once it is the oldest. It throws if the writer must stop. */
  #applyRefusal(): void {
    const refusal = this.#refusal;
    if (!refusal) return;
    const [refused, ...later] = this.#sent;
    if (refused && this.#isStored(refused)) return;
    this.#refusal = undefined;
    if (!refused) return;
    this.#sent = [];
    this.#nextSequence = refused.sequence;
    this.#unsent = [...later, ...this.#unsent];

    if (refused.appends.length > 1) {
      // The refusal does not say which entry is at fault, and the others must not fail for it.
      this.#unsent = [...split(refused), ...this.#unsent];
      return;
    }
    this.#reject(refused, refusal);
    if (this.#stopOnError) throw stopped(this.#what, refusal);
  }

  #isStored(batch: SentBatch): boolean {
    return batch.sequence <= this.#storedSequence;
  }

  #storedWithoutLsn(cause?: Error): UnknownOutcomeError {
    return new UnknownOutcomeError(`${this.#what}: the entry is stored, but its LSN is unknown; do not append it again`, { cause });
  }

  #reject(batch: Batch, error: Error): void {
    for (const append of batch.appends) append.reject(error);
    this.#release(batch);
  }

  #release(batch: Batch): void {
    this.bytes -= batch.size + batch.appends.length * appendOverheadBytes;
    if (this.empty) this.#builder = new BatchBuilder(); // an idle writer keeps no large buffer
  }
}

/** Returns the error for the appends that follow a refused one, if the writer stops at it. */
export function stopped(what: string, cause: Error): RefusedError {
  return new RefusedError(`${what}: the writer has stopped after an earlier append failed: ${cause.message}`, "STOPPED", { cause });
}
