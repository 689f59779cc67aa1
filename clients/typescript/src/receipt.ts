import { ignore, onAbort } from "./abort.js";
import type { Append } from "./append-batch.js";
import type { AppendQueue } from "./append-queue.js";
import type { Writer } from "./writer.js";

/** The failures that nothing has told the program of. A failed writer no longer keeps it running, so it may just end. */
const unreported = new Set<Failures>();
/** The queues of the open writers. Those keep the program running, but not after process.exit. */
const queues = new Set<AppendQueue>();

export function reportAtExit(queue: AppendQueue, ended: Promise<unknown>): void {
  queues.add(queue);
  void ended.then(() => queues.delete(queue));
}

process.on("exit", (code) => {
  function report(message: string): void {
    console.error(message);
    if (code === 0) process.exitCode = 1;
  }
  for (const queue of queues) {
    const dropped = queue.appends.filter((append) => !append.observed).length;
    if (dropped > 0) report(`wpd: the program has ended before ${dropped} of a writer's appends were confirmed; await close before process.exit`);
  }
  for (const { first, unobserved } of unreported) {
    report(`wpd: ${unobserved} of a writer's appends failed, and no await, flush or close reported it. The first error: ${String(first)}`);
  }
});

/** The failed appends of a writer since its last flush. */
export class Failures {
  first: Error | undefined;
  /** How many of them the program has not awaited. */
  unobserved = 0;

  addUnobserved(change: 1 | -1): void {
    this.unobserved += change;
    if (change > 0) unreported.add(this);
    if (this.unobserved === 0) this.markReported();
  }

  markReported(): void {
    unreported.delete(this);
  }
}

/**
 * The promise of an append. A program may keep it and await it much later, or drop it and call flush. So its rejection
 * does not count as unhandled. It notes instead whether the program has looked at it, and close reports the others.
 */
export class Receipt extends Promise<bigint> implements Append {
  readonly resolve: (lsn: bigint) => void;
  readonly #reject: (error: Error) => void;
  readonly #owner: Writer;
  observed = false;
  #countedIn: Failures | undefined;
  /** The receipt whose outcome this one passes on. */
  #source: Receipt | undefined;

  // `then` makes plain promises, so nothing else calls the constructor.
  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  constructor(owner: Writer) {
    let resolveThis: (lsn: bigint) => void = ignore;
    let rejectThis: (error: Error) => void = ignore;
    super((resolve, reject) => {
      resolveThis = resolve;
      rejectThis = reject;
    });
    this.resolve = resolveThis;
    this.#reject = rejectThis;
    this.#owner = owner;
  }

  // `await`, `catch` and Promise.all call this too.
  override then<A = bigint, B = never>(
    onFulfilled?: ((lsn: bigint) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const receipt = this.#source ?? this;
    if (!receipt.observed) receipt.#countedIn?.addUnobserved(-1);
    receipt.observed = true;
    return super.then(onFulfilled, onRejected);
  }

  /** Resolves once the append is settled. That does not count as a look at it. */
  settled(): Promise<void> {
    return super.then(ignore, ignore);
  }

  /** Returns a receipt with the same outcome, unless the signal aborts first. The append itself goes on. */
  until(signal: AbortSignal, toError: (reason: Error) => Error): Receipt {
    const limited = new Receipt(this.#owner);
    const withdraw = onAbort(signal, (reason) => limited.#reject(toError(reason)));
    void super.then(limited.resolve, limited.#reject).finally(withdraw);
    limited.#source = this;
    void limited.settled();
    return limited;
  }

  reject(error: Error): void {
    const { failures } = this.#owner;
    void this.settled();
    this.#reject(error);
    failures.first ??= error;
    if (this.observed) return;
    failures.addUnobserved(1);
    this.#countedIn = failures;
  }
}
