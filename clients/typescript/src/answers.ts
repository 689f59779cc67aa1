import timers from "node:timers";
import { ignore } from "./abort.js";
import type * as wire from "./generated/wpd/log/v1/subscription.js";
import type { Fields } from "./rpc.js";
import type { Subscription } from "./subscription.js";

/** A call returns only when its answers are durable, so a few must overlap. */
const callsMax = 4;
/** So many fit into a request even if each has an error's text. */
const answersPerCall = 2048;

export interface Answer {
  fields: Fields<wire.DeliveryAnswer>;
  /** Is told whether the answer has counted. It has not if it was late, or if the call has failed. */
  onResult?: (counted: boolean) => void;
}

/** Sends a worker's answers in batches, in the background. */
export class Answers {
  /** How many answers have no result yet. */
  unconfirmed = 0;
  readonly #subscription: Subscription;
  readonly #onProgress: () => void;
  readonly #onError: (error: unknown) => void;
  readonly #abandoned = new AbortController();
  readonly #queue: Answer[] = [];
  readonly #senders = new Set<Promise<void>>();
  /** A sender is about to take the queue. */
  #scheduled = false;

  constructor(subscription: Subscription, onProgress: () => void, onError: (error: unknown) => void) {
    this.#subscription = subscription;
    this.#onProgress = onProgress;
    this.#onError = onError;
  }

  add(answer: Answer): void {
    this.#queue.push(answer);
    this.unconfirmed++;
    if (this.#scheduled || this.#senders.size >= callsMax) return;
    this.#scheduled = true;
    const sender: Promise<void> = this.#sendAll(() => this.#senders.delete(sender));
    this.#senders.add(sender);
  }

  /** Waits until all answers have a result. After the time, it fails their calls with the error. */
  async drain(timeoutMs: number, error: () => Error): Promise<void> {
    const timer = timers.setTimeout(() => this.#abandoned.abort(error()), timeoutMs);
    await Promise.all(this.#senders);
    timers.clearTimeout(timer);
  }

  async #sendAll(onEnd: () => void): Promise<void> {
    await timers.promises.setImmediate(); // all handlers that finish in this turn of the event loop share the call
    this.#scheduled = false;
    while (this.#queue.length > 0) await this.#send(this.#queue.splice(0, answersPerCall));
    onEnd();
  }

  async #send(batch: Answer[]): Promise<void> {
    const answers = batch.map(({ fields }) => fields);
    const late = await this.#subscription.answer(answers, this.#abandoned.signal).then(
      (indexes) => new Set(indexes),
      (error: unknown) => {
        this.#onError(error);
        return new Set(batch.keys());
      },
    );
    batch.forEach(({ onResult = ignore }, index) => onResult(!late.has(index)));
    this.unconfirmed -= batch.length;
    this.#onProgress();
  }
}
