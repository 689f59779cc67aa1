// The one place that decides whether a call is repeated, when, and at which node.
import timers from "node:timers"; // test frameworks replace the global ones
import { debuglog } from "node:util";
import { abortable, ignore, onAbort } from "./abort.js";
import type { Connection } from "./connection.js";
import { UnavailableError, UnknownOutcomeError } from "./errors.js";
import { earlierRelease, Failure, messageOf } from "./failure.js";
import type { Nodes } from "./nodes.js";
import type { Fields, Method } from "./rpc.js";

const debug = debuglog("wpd");
const firstPauseMs = 25;
const longestPauseMs = 1000;
/** The timeout is counted in so many ticks. A blocked event loop costs only one of them, however long it is blocked. */
const timeoutTicks = 10;
/** A call without a timeout warns after failures for so long, or for the client's timeout if that is shorter. */
const warnAfterMs = 10_000;

/** The attempts of one call. Its owner must end it, or declare it with `using`. */
export class Attempts {
  /** Of the present attempt. */
  token: string | undefined;
  /** An earlier attempt may have taken effect. */
  inDoubt = false;
  readonly #nodes: Nodes;
  readonly #what: string;
  readonly #timeoutMs: number;
  readonly #controller = new AbortController();
  /** Aborts when the caller's signal does, the client closes, the time is over, or end is called. */
  readonly signal: AbortSignal = this.#controller.signal;
  readonly #withdrawals: (() => void)[];
  #timer: NodeJS.Timeout | undefined;
  #node: Connection | undefined;
  #failures = 0;
  #lastFailure: Failure | undefined;
  #failingSince: number | undefined;
  /** The program has a response of a download, and has not asked for the next. That time does not count. */
  #waitsForProgram = false;
  /** The node may rightly keep the download waiting. Until a failure, its answers to other calls restart the timeout. */
  #probes = false;

  /** `what` names the call in errors, for example "trim log orders". */
  constructor(nodes: Nodes, what: string, signal: AbortSignal | undefined, timeoutMs = nodes.timeoutMs) {
    this.#nodes = nodes;
    this.#what = what;
    this.#timeoutMs = timeoutMs;
    this.#withdrawals = [signal, nodes.closed].map((source) => onAbort(source, (reason) => this.#controller.abort(reason)));
  }

  /** Returns the node for the next attempt. It throws a Failure if it cannot connect. */
  async node(kind: "stream" | "short call" = "stream"): Promise<Connection> {
    this.signal.throwIfAborted();
    this.#node?.streams.delete(this);
    this.#node = undefined;
    if (this.#nodes.token) this.token = await this.askForToken();
    const node = kind === "stream" ? this.#nodes.withRoom() : this.#nodes.current;
    if (kind === "stream") node.streams.add(this);
    this.#node = node;
    if (!node.connected) await node.hello(this);
    this.signal.throwIfAborted();
    return node;
  }

  askForToken(): Promise<string | undefined> {
    return abortable(Promise.resolve(this.#nodes.token?.()), this.signal);
  }

  /**
   * Yields the responses of a stream, and resumes it after a failure. `request` says where, or returns undefined if
   * nothing is left. `timer` says when the waits for the node count against the timeout.
   */
  async *download<Request, Response>(
    method: Method<Request, Response>,
    request: () => Fields<Request> | undefined,
    timer: "always" | "if the node is silent" | "never" = "always",
  ): AsyncGenerator<Response, void> {
    this.#probes = timer === "if the node is silent";
    if (timer !== "never") this.startTimer();
    for (let fields = request(); fields; fields = request()) {
      try {
        const node = await this.node();
        for await (const response of node.download(method, fields, this)) {
          this.#failingSince = undefined;
          this.#waitsForProgram = true;
          yield response;
          this.#waitsForProgram = false;
          if (timer !== "never") this.startTimer();
        }
        return;
      } catch (thrown) {
        await this.retry(thrown);
      }
    }
  }

  /** Starts the time within which the call must make progress, unless it runs already. */
  startTimer(): void {
    if (this.#timer || this.signal.aborted) return;
    const tickMs = Math.ceil(this.#timeoutMs / timeoutTicks);
    let ticks = 0;
    let lastTick = performance.now();
    this.#timer = timers.setInterval(() => {
      // Timers run before I/O, so after a late tick the answer may be waiting unread.
      const late = performance.now() - lastTick > 2 * tickMs;
      lastTick = performance.now();
      if (this.#waitsForProgram) return;
      if (this.#probes && !this.#lastFailure) this.#node?.hello(this).then(() => (ticks = 0), ignore);
      ticks++;
      if (ticks >= (late ? timeoutTicks + 1 : timeoutTicks)) this.#timeOut();
    }, tickMs);
  }

  /** Stops the timer, and forgets earlier failures. */
  progressed(): void {
    timers.clearInterval(this.#timer);
    this.#timer = undefined;
    this.#failures = 0;
    this.#lastFailure = undefined;
    this.#failingSince = undefined;
  }

  /** Pauses before the next attempt, or throws the error of a call that has changed nothing. */
  async retry(thrown: unknown): Promise<void> {
    this.signal.throwIfAborted();
    if (!(thrown instanceof Failure)) throw thrown;
    const hasNewToken = thrown.reason === "UNAUTHENTICATED" && (await this.askForToken().catch(ignore)) !== this.token; // a source that fails is asked again
    if (!thrown.temporary && !hasNewToken) throw thrown.toError(this.#what);
    debug("%s: will try again after: %s", this.#what, thrown.message);
    this.#lastFailure = thrown;
    this.#nodes.leave(this.#node);
    this.#failingSince ??= performance.now();
    const failingForLong = performance.now() - this.#failingSince >= Math.min(warnAfterMs, this.#timeoutMs);
    if (failingForLong && !this.#timer) this.#nodes.warnOfRetries(`${this.#what}: no node serves it, and it keeps trying: ${thrown.message}`);

    const rounds = Math.floor(this.#failures / this.#nodes.count);
    this.#failures++;
    const backoffMs = Math.min(firstPauseMs * 2 ** rounds, longestPauseMs) * (0.5 + Math.random() / 2);
    const pauseMs = Math.max(backoffMs, Number(thrown.details.retryMicros) / 1000);
    await timers.promises.setTimeout(pauseMs, undefined, { signal: this.signal }).catch(ignore); // the next line throws the signal's own reason
    this.signal.throwIfAborted();
  }

  /** Cancels the attempt that is under way. */
  end(reason = ended): void {
    timers.clearInterval(this.#timer);
    this.#node?.streams.delete(this);
    for (const withdraw of this.#withdrawals) withdraw();
    this.#controller.abort(reason);
  }

  [Symbol.dispose](): void {
    this.end();
  }

  #timeOut(): void {
    const cause = this.#lastFailure;
    const awaited = this.#nodes.token ? "the token's source or the node" : "the node";
    const last = cause?.message ?? `${this.#node?.address ?? awaited} does not answer`;
    this.#nodes.leave(this.#node);
    this.end(new UnavailableError(`${this.#what}: no progress for ${this.#timeoutMs} ms: ${last}`, { cause }));
  }
}

const ended = new Error("the call has ended");

export interface Policy {
  /** Names the call in errors. */
  what: string;
  signal: AbortSignal | undefined;
  timeoutMs?: number;
  /** What the first attempt must wait for. */
  after?: Promise<unknown> | undefined;
  /**
   * Present if the call changes something. It lists the reasons of refusals that also speak for earlier attempts.
   * After an attempt that may have taken effect, any other end is an UnknownOutcomeError.
   */
  conclusive?: readonly string[];
  /** The request sets a time to live, which a node of 0.8.0 would ignore. */
  setsTtl?: boolean;
}

/** Repeats an attempt until it succeeds or is refused, or the time is over. The attempt must be safe to repeat. */
export async function repeat<T>(nodes: Nodes, policy: Policy, attempt: (node: Connection, attempts: Attempts) => Promise<T>): Promise<T> {
  using attempts = new Attempts(nodes, policy.what, policy.signal, policy.timeoutMs);
  try {
    attempts.startTimer();
    if (policy.after) await abortable(policy.after, attempts.signal);
    while (true) {
      try {
        return await attempt(await attempts.node("short call"), attempts);
      } catch (thrown) {
        if (thrown instanceof Failure && policy.conclusive) {
          attempts.inDoubt = thrown.inDoubt || (attempts.inDoubt && !policy.conclusive.includes(thrown.reason));
        }
        attempts.startTimer();
        await attempts.retry(thrown);
      }
    }
  } catch (cause) {
    throw attempts.inDoubt ? unknownOutcome(policy.what, cause) : cause;
  }
}

/** Makes a unary call, and repeats it with the same request. */
export function call<Request, Response>(nodes: Nodes, method: Method<Request, Response>, request: Fields<Request>, policy: Policy) {
  return repeat(nodes, policy, async (node, attempts) => {
    if (policy.setsTtl && !(await node.hello(attempts)).knowsTtl) throw earlierRelease(policy.what, "ttlMs");
    return node.unary(method, request, attempts);
  });
}

export function unknownOutcome(what: string, cause: unknown): UnknownOutcomeError {
  const why = messageOf(cause).replace(`${what}: `, "");
  return new UnknownOutcomeError(`${what}: it may have taken effect or not: ${why}`, { cause });
}
