import { ignore, onAbort } from "./abort.js";

/** The failed appends of a writer since its last flush. */
export class Failures {
  first: Error | undefined;
  /** How many of them the program has not awaited. */
  unobserved = 0;
}

/**
 * The promise of an append. A program may keep it and await it much later, or drop it and call flush. So its rejection
 * does not count as unhandled. It notes instead whether the program has looked at it, and close reports the others.
 */
export class Receipt extends Promise<bigint> {
  #observed = false;
  #countedIn: Failures | undefined;
  /** The receipt whose outcome this one passes on. */
  #source: Receipt | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  // `await`, `catch` and Promise.all call this too.
  override then<A = bigint, B = never>(
    onFulfilled?: ((lsn: bigint) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    (this.#source ?? this).#observe();
    return super.then(onFulfilled, onRejected);
  }

  /** Resolves once the append is settled. That does not count as a look at it. */
  settled(): Promise<void> {
    return super.then(ignore, ignore);
  }

  /** Returns a receipt with the same outcome, unless the signal aborts first. The append itself goes on. */
  until(signal: AbortSignal, toError: (reason: Error) => Error): Receipt {
    const limited = new Receipt((resolve, reject) => {
      const withdraw = onAbort(signal, (reason) => reject(toError(reason)));
      void super.then(resolve, reject).finally(withdraw);
    });
    limited.#source = this;
    void limited.settled();
    return limited;
  }

  /** Must be called when the receipt is rejected. */
  noteFailure(error: Error, failures: Failures): void {
    void this.settled();
    failures.first ??= error;
    if (this.#observed) return;
    failures.unobserved++;
    this.#countedIn = failures;
  }

  #observe(): void {
    if (this.#countedIn && !this.#observed) this.#countedIn.unobserved--;
    this.#observed = true;
  }
}
