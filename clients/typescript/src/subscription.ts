// The types of Client.work, and the calls that its worker makes.
import { type CallOptions, checkInteger, checkName, checkOptions, checkString, checkUint64, wrongType } from "./arguments.js";
import { Attempts } from "./attempts.js";
import * as wire from "./generated/wpd/log/v1/subscription.js";
import type { Nodes } from "./nodes.js";
import type { PrefixEntry } from "./prefix-reader.js";
import { type Fields, type Method, subscriptionService } from "./rpc.js";

/** Give either `log` or `prefix`. If `order`, `maxAttempts` or `deadLetters` differs from an existing subscription's, the call is refused. */
export interface WorkOptions extends CallOptions {
  log?: string | undefined;
  /** All logs whose names begin with it, also later ones. */
  prefix?: string | undefined;
  /** How many handlers run at once. The default is 1. */
  concurrency?: number | undefined;
  /** Which entries wait for each other. A new subscription gets "log" for a prefix, and "key" for a log. */
  order?: "log" | "key" | "none" | undefined;
  /** Where a new subscription begins: "earliest", which is the default, "tail", an LSN of the log, or the position of a reader of the prefix. */
  from?: string | bigint | undefined;
  /** After so many failed attempts, an entry is appended to the log `deadLetters`, and counts as done. Give both or neither. */
  maxAttempts?: number | undefined;
  deadLetters?: string | undefined;
  /** How long the entries of a worker that has died wait for another. The default is 30 seconds. A live worker extends its leases. */
  leaseMs?: number | undefined;
  /** The attempt at a larger value fails without a call of the handler. The default is 64 MiB. */
  maxValueBytes?: number | undefined;
  /** Shuts the worker down. The call then resolves once the running handlers have finished, and their outcomes are durable. */
  signal?: AbortSignal | undefined;
}

/** An entry that a subscription has delivered. */
export interface Job extends PrefixEntry {
  /** From 1. */
  attempt: number;
}

/**
 * The entry is done when the handler returns or resolves. If it throws or rejects, the entry is tried again later.
 * The signal aborts when the lease is lost, so that another worker may have the entry. A shutdown does not abort it.
 */
export type Handler = (job: Job, context: { readonly signal: AbortSignal }) => unknown;

const orders = new Map([
  [undefined, wire.Order.ORDER_UNSPECIFIED],
  ["log", wire.Order.ORDER_LOG],
  ["key", wire.Order.ORDER_KEY],
  ["none", wire.Order.ORDER_NONE],
]);
const pullWaitMs = 20_000;
const leaseMsMax = 12 * 3_600_000;

/** Its calls are repeated through any outage, until their signal aborts. */
export class Subscription {
  /** Names the worker in errors. */
  readonly what: string;
  readonly leaseMs: number;
  readonly #nodes: Nodes;
  readonly #ref: wire.SubscriptionRef;
  readonly #definition: Fields<wire.PullRequest>;

  constructor(nodes: Nodes, name: string, options: WorkOptions) {
    checkOptions(options, "log", "prefix", "concurrency", "order", "from", "maxAttempts", "deadLetters", "leaseMs", "maxValueBytes");
    const { log, prefix, from = "earliest" } = options;
    if ((log === undefined) === (prefix === undefined)) throw new TypeError("options must have either log or prefix");
    this.#nodes = nodes;
    this.#ref = {
      name: checkName("the subscription's name", name),
      log: log === undefined ? "" : checkName("log", log),
      prefix: prefix === undefined ? "" : checkName("prefix", prefix),
      id: 0n,
    };
    const start = typeof from === "bigint" ? String(checkUint64("from", from)) : checkString("from", from);
    this.#definition = { config: configOf(options), start };
    this.leaseMs = checkInteger("leaseMs", options.leaseMs ?? 30_000, 1000, leaseMsMax);
    this.what = `work on subscription ${name} of ${log === undefined ? `the prefix "${this.#ref.prefix}"` : `log ${log}`}`;
  }

  /** The first call does not wait, because until the worker has the id, a repeat would create a deleted subscription again. */
  async pull(entries: number, run: number, signal: AbortSignal): Promise<wire.PullResponse> {
    const fields = this.#ref.id === 0n ? this.#definition : { waitMicros: BigInt(pullWaitMs * 1000) };
    const request = { ...fields, subscription: this.#ref, entries, run, leaseMicros: BigInt(this.leaseMs * 1000) };
    const response = await this.#call(subscriptionService.pull, request, pullWaitMs, signal);
    this.#ref.id = response.id;
    return response;
  }

  /** Returns the indexes of the answers that were late. */
  async answer(answers: Fields<wire.DeliveryAnswer>[], signal: AbortSignal): Promise<number[]> {
    return (await this.#call(subscriptionService.answer, { subscription: this.#ref, answers }, 0, signal)).late;
  }

  async #call<Request, Response>(method: Method<Request, Response>, request: Fields<Request>, waitMs: number, signal: AbortSignal): Promise<Response> {
    using attempts = new Attempts(this.#nodes, this.what, signal);
    while (true) {
      try {
        const node = await attempts.node(waitMs > 0 ? "stream" : "short call");
        return await node.unary(method, request, attempts, { deadline: Date.now() + waitMs + this.#nodes.timeoutMs });
      } catch (thrown) {
        await attempts.retry(thrown);
      }
    }
  }
}

function configOf({ order, maxAttempts, deadLetters }: WorkOptions): wire.SubscriptionConfig {
  const number = orders.get(order);
  if (number === undefined) throw wrongType("order", `"log", "key" or "none"`, order);
  if ((maxAttempts === undefined) !== (deadLetters === undefined)) throw new TypeError("options must have both maxAttempts and deadLetters, or neither");
  return {
    order: number,
    maxAttempts: maxAttempts === undefined ? 0 : checkInteger("maxAttempts", maxAttempts, 1, 2 ** 32 - 1),
    deadLetters: deadLetters === undefined ? "" : checkName("deadLetters", deadLetters),
  };
}
