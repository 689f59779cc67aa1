import timers from "node:timers";
import { inspect, types } from "node:util";
import { ignore, onAbort } from "./abort.js";
import { type Answer, Answers } from "./answers.js";
import { checkInteger, wrongType } from "./arguments.js";
import { decodeEntry } from "./entries.js";
import { RetryAfter, UnknownOutcomeError } from "./errors.js";
import type { Entry } from "./generated/wpd/log/v1/entry.js";
import * as wire from "./generated/wpd/log/v1/subscription.js";
import type { Nodes } from "./nodes.js";
import type { Fields } from "./rpc.js";
import { type Handler, Subscription, type WorkOptions } from "./subscription.js";
import { checkMaxValueBytes, readValue } from "./values.js";

/** The worker holds this much work for each slot, in two runs, so that it can pull one while it handles the other. */
const aheadMs = 200;
/** One short delivery says little about the next, so it changes the number of entries to hold by this factor at most. */
const stepMax = 4;
/** Entries that have waited so long behind slow ones are given back, for other workers. */
const staleMs = 1000;
const pullEntriesMax = 4096;
const unconfirmedMax = 8192;
const tickMs = 100;
/** At a shutdown, a response may be on its way. If it were dropped, its entries would wait for their leases to end. */
const lastPullMs = 250;
const lastAnswersMs = 10_000;
const errorBytesMax = 256;

/** A delivery that the worker holds. */
class Lease {
  readonly delivery: wire.Delivery;
  readonly receivedAt = performance.now();
  /** Is infinite while an extension is under way. */
  extendedAt = this.receivedAt;
  /** Of the entry that is being handled. It is 0 before the first. */
  nextLsn = 0n;
  lost = false;
  #controller: AbortController | undefined;

  constructor(delivery: wire.Delivery) {
    this.delivery = delivery;
  }

  /** Is made on demand, because that costs more than all else that a delivery needs. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.lost) this.lose();
    return this.#controller.signal;
  }

  lose(): void {
    this.lost = true;
    this.#controller?.abort(new DOMException("the lease is lost, so another worker may have the entry", "AbortError"));
  }
}

/** Pulls the deliveries of a subscription. Each of its slots handles one at a time, entry by entry. */
export class Worker {
  /** Resolves after the shutdown, or rejects with the error that has caused it. */
  readonly ended: Promise<void>;
  readonly #nodes: Nodes;
  readonly #subscription: Subscription;
  readonly #handler: Handler;
  readonly #concurrency: number;
  readonly #maxValueBytes: number;
  readonly #answers: Answers;
  readonly #pulling = new AbortController();
  /** The leases that wait for a slot, oldest first. */
  readonly #waiting: Lease[] = [];
  readonly #running = new Set<Lease>();
  /** Of the waiting and the running leases. */
  #heldEntries = 0;
  /** How many entries to hold for each slot. It follows the speed of the handler. */
  #ahead = 1;
  #lastPullDeliveries = 0;
  #stopping = false;
  #pullsHaveEnded = false;
  /** At a shutdown, an answer could free entries for the worker's own Pull just as that is cancelled. So it waits here. */
  readonly #withheld: Answer[] = [];
  #failure: { error: unknown } | undefined;
  /** Makes #run check its condition again. */
  #wake = ignore;

  constructor(nodes: Nodes, name: string, options: WorkOptions, handler: Handler) {
    this.#nodes = nodes;
    this.#subscription = new Subscription(nodes, name, options);
    if (typeof handler !== "function") throw wrongType("handler", "a function", handler);
    // Calling a generator would not run it, and its entries would count as done.
    if (types.isGeneratorFunction(handler)) throw wrongType("handler", "a function without yield", handler);
    this.#handler = handler;
    this.#concurrency = checkInteger("concurrency", options.concurrency ?? 1, 1, pullEntriesMax);
    this.#maxValueBytes = checkMaxValueBytes(options.maxValueBytes);
    this.#answers = new Answers(
      this.#subscription,
      () => this.#wake(),
      (error) => this.#fail(error),
    );
    this.ended = this.#run(options.signal);
  }

  /** Begins the shutdown. */
  stop(): void {
    if (!this.#stopping) timers.setTimeout(() => this.#pulling.abort(), lastPullMs).unref();
    this.#stopping = true;
    this.#releaseWaiting(Infinity);
    this.#wake();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.stop();
  }

  async #run(signal: AbortSignal | undefined): Promise<void> {
    const ticker = timers.setInterval(() => this.#tick(), tickMs);
    const withdrawals = [onAbort(signal, () => this.stop()), onAbort(this.#nodes.closed, (reason) => this.#abandon(reason))];
    try {
      await this.#pullUntilStopped();
    } catch (error) {
      if (error !== this.#pulling.signal.reason) this.#fail(error);
    }
    this.#pullsHaveEnded = true;
    for (const answer of this.#withheld) this.#answers.add(answer);
    await this.#until(() => this.#running.size === 0);
    timers.clearInterval(ticker);
    for (const withdraw of withdrawals) withdraw();

    const timeoutMs = Math.min(lastAnswersMs, this.#nodes.timeoutMs);
    const problem = `no node has confirmed the last answers within ${timeoutMs} ms, so their entries may come again`;
    await this.#answers.drain(timeoutMs, () => new UnknownOutcomeError(`${this.#subscription.what}: ${problem}`));
    if (this.#failure) throw this.#failure.error;
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => (this.#wake = resolve));
  }

  /** The client has closed without waiting for the worker. */
  #abandon(reason: Error): void {
    this.#fail(reason);
    for (const lease of this.#running) lease.lose();
  }

  async #pullUntilStopped(): Promise<void> {
    let notice = "";
    while (true) {
      await this.#until(() => this.#stopping || this.#wanted() > 0);
      if (this.#stopping) return;
      const response = await this.#subscription.pull(this.#wanted(), Math.ceil(this.#ahead / 2), this.#pulling.signal);
      const isNewNotice = response.waiting !== "" && response.waiting !== notice;
      if (isNewNotice) process.emitWarning(`${this.#subscription.what}: ${response.waiting}`, { code: "WPD_SUBSCRIPTION_WAITS" });
      notice = response.waiting;
      this.#accept(response.deliveries);
      if (response.finished) this.stop();
    }
  }

  /** Returns how many entries to pull now. To wait until half of the last response is begun bounds the memory, whatever the entries' size. */
  #wanted(): number {
    if (this.#waiting.length > this.#lastPullDeliveries / 2 || this.#answers.unconfirmed > unconfirmedMax) return 0;
    const freeSlots = this.#concurrency - this.#running.size - this.#waiting.length;
    const room = this.#concurrency * this.#ahead - this.#heldEntries;
    return Math.min(Math.max(freeSlots, room), pullEntriesMax);
  }

  #accept(deliveries: wire.Delivery[]): void {
    this.#lastPullDeliveries = deliveries.length;
    for (const delivery of deliveries) {
      this.#waiting.push(new Lease(delivery));
      this.#heldEntries += delivery.entries.length;
    }
    if (this.#stopping) this.#releaseWaiting(Infinity);
    while (this.#waiting.length > 0 && this.#running.size < this.#concurrency) void this.#runSlot();
  }

  async #runSlot(): Promise<void> {
    for (let lease = this.#waiting.shift(); lease; lease = this.#waiting.shift()) {
      this.#running.add(lease);
      const outcome = await this.#handle(lease);
      this.#running.delete(lease);
      this.#finish(lease, outcome);
    }
  }

  /** Calls the handler for the lease's entries, until one fails or the rest should be given back. */
  async #handle(lease: Lease): Promise<Fields<wire.DeliveryAnswer>> {
    const { log, logId, attempt, entries } = lease.delivery;
    const context = {
      get signal() {
        return lease.signal;
      },
    };
    const startedAt = performance.now();
    let begun = 0;
    try {
      for (const entry of entries) {
        lease.nextLsn = entry.lsn;
        const isStale = begun > 0 && performance.now() - startedAt > staleMs;
        if (this.#stopping || lease.lost || isStale) return { outcome: wire.Outcome.OUTCOME_RELEASE, nextLsn: entry.lsn };
        begun++;
        const job = Object.assign(decodeEntry(entry), { log, logId, attempt });
        if (entry.valueBytes > 0n) job.data = await this.#readValue(lease, entry);
        await this.#handler(job, context);
      }
      return { outcome: wire.Outcome.OUTCOME_DONE };
    } catch (thrown) {
      return this.#retry(lease, thrown);
    } finally {
      if (begun > 0) this.#adapt(begun, performance.now() - startedAt);
    }
  }

  #readValue({ delivery, signal }: Lease, entry: Entry): Promise<Buffer> {
    const source = { name: delivery.log, logId: delivery.logId, incarnation: 0n, maxValueBytes: this.#maxValueBytes };
    return readValue(this.#nodes, source, entry, signal);
  }

  #retry(lease: Lease, thrown: unknown): Fields<wire.DeliveryAnswer> {
    const { log, attempt } = lease.delivery;
    const isRequested = thrown instanceof RetryAfter;
    if (!isRequested && !lease.lost) {
      const message = `${this.#subscription.what}: attempt ${attempt} at LSN ${lease.nextLsn} of log ${log} has failed`;
      process.emitWarning(message, { code: "WPD_HANDLER_FAILED", detail: inspect(thrown) });
    }
    const delayMicros = isRequested ? BigInt(Math.max(thrown.delayMs * 1000, 1)) : 0n; // 0 asks for the node's own delay
    return { outcome: wire.Outcome.OUTCOME_RETRY, nextLsn: lease.nextLsn, delayMicros, error: shortText(thrown) };
  }

  #adapt(entries: number, ms: number): void {
    const fitting = Math.floor((aheadMs * entries) / ms);
    const least = ms < aheadMs ? Math.ceil(this.#ahead / stepMax) : 1; // a short delay may be a pause of the process
    const most = Math.min(this.#ahead * stepMax, 2 * pullEntriesMax);
    this.#ahead = Math.min(Math.max(fitting, least), most);
  }

  #finish({ delivery }: Lease, outcome: Fields<wire.DeliveryAnswer>): void {
    this.#heldEntries -= delivery.entries.length;
    const answer = { fields: { receipt: delivery.receipt, ...outcome } };
    if (this.#stopping && !this.#pullsHaveEnded) this.#withheld.push(answer);
    else this.#answers.add(answer);
    this.#wake();
  }

  /** Gives back the waiting leases that were received before a time, and reports whether there were any. */
  #releaseWaiting(before: number): boolean {
    const count = this.#waiting.findLastIndex(({ receivedAt }) => receivedAt < before) + 1;
    for (const lease of this.#waiting.splice(0, count)) this.#finish(lease, { outcome: wire.Outcome.OUTCOME_RELEASE });
    return count > 0;
  }

  #tick(): void {
    const now = performance.now();
    if (this.#releaseWaiting(now - staleMs)) this.#ahead = 1;
    for (const lease of [...this.#running, ...this.#waiting]) {
      if (now - lease.extendedAt > this.#subscription.leaseMs / 3) this.#extend(lease, now);
    }
  }

  #extend(lease: Lease, now: number): void {
    lease.extendedAt = Infinity;
    const onResult = (counted: boolean) => {
      const isHeld = this.#running.has(lease) || this.#waiting.includes(lease); // otherwise the last answer may have overtaken this one
      if (counted) lease.extendedAt = now;
      else if (isHeld) lease.lose();
    };
    this.#answers.add({ fields: { receipt: lease.delivery.receipt, outcome: wire.Outcome.OUTCOME_WORKING, nextLsn: lease.nextLsn }, onResult });
  }
}

/** Returns as much of an error's text as a node keeps. */
function shortText(thrown: unknown): string {
  const text = thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : inspect(thrown);
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(errorBytesMax));
  return text.slice(0, read).toWellFormed();
}
