import { abortable, ignore } from "./abort.js";
import { type CallOptions, checkFields, checkFlag, checkName, checkOptions, checkString, type FreshOptions } from "./arguments.js";
import { appendAtomic, type AtomicOptions, type AtomicPart } from "./atomic.js";
import { call } from "./attempts.js";
import { appendIf, type AppendIfOptions } from "./conditional.js";
import type { AppendResult, NewEntry, Position } from "./entries.js";
import { earlierRelease, isRefusal, unlessGone } from "./failure.js";
import { type LinkOptions, makeLink } from "./links.js";
import { infoOf, Log, type LogInfo } from "./log.js";
import { type ConnectOptions, Nodes } from "./nodes.js";
import { PrefixReader, type ReadPrefixOptions } from "./prefix-reader.js";
import { byName, logService, required } from "./rpc.js";
import { encodeSettings, type LogSettings, settingNames } from "./settings.js";
import type { Handler, WorkOptions } from "./subscription.js";
import { Worker } from "./worker.js";
import { generationOf, type Writer } from "./writer.js";

export interface CreateLogOptions extends LogSettings, CallOptions {
  /** Opens the log if it exists. It then keeps its settings. */
  existOk?: boolean | undefined;
}

export interface ListLogsOptions extends FreshOptions {
  prefix?: string | undefined;
}

/** A wrong address should show soon, but each address needs time to prove that its node is frozen. */
const connectTimeoutPerNodeMs = 5000;

/** Connects to a cluster. `addresses` is a list of HOST:PORT, or one string with commas. */
export async function connect(addresses: string | readonly string[], options: ConnectOptions = {}): Promise<Client> {
  const nodes = new Nodes(addresses, options);
  const timeoutMs = options.timeoutMs ?? nodes.count * connectTimeoutPerNodeMs;
  try {
    await call(nodes, logService.hello, {}, { what: "connect", signal: options.signal, timeoutMs });
  } catch (error) {
    nodes.close();
    throw error;
  }
  return new Client(nodes);
}

/** The connection to a cluster. Keep one for the whole program. */
export class Client {
  readonly #nodes: Nodes;
  readonly #workers = new Set<Worker>();

  /** @internal */
  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  /** Creates a log. Without `existOk`, it rejects with an ExistsError if the name is taken. */
  async createLog(name: string, options: CreateLogOptions = {}): Promise<Log> {
    checkOptions(options, "existOk", ...settingNames);
    const request = { name: checkName("the log's name", name), config: encodeSettings(options), existOk: checkFlag("existOk", options.existOk) };
    const policy = { what: `create log ${name}`, signal: options.signal, conclusive: [], setsTtl: Boolean(options.ttlMs) };
    const { log } = await call(this.#nodes, logService.createLog, request, policy).catch((error: unknown) => {
      throw request.existOk && isRefusal(error, "EXISTS") ? earlierRelease(policy.what, "existOk") : error;
    });
    return new Log(this.#nodes, required(log, "the log"));
  }

  /** Returns an existing log, or rejects with a NotFoundError. */
  async openLog(name: string, options: CallOptions = {}): Promise<Log> {
    checkOptions(options);
    const request = { name: checkName("the log's name", name), idOnly: true };
    const { log } = await call(this.#nodes, logService.getLog, request, { what: `open log ${name}`, signal: options.signal });
    return new Log(this.#nodes, required(log, "the log"));
  }

  /** Iterates over the logs whose names begin with the prefix, in the order of their names. */
  async *listLogs(options: ListLogsOptions = {}): AsyncGenerator<LogInfo, void> {
    checkOptions(options, "prefix", "linearizable");
    const allowStale = !checkFlag("linearizable", options.linearizable, true);
    const prefix = checkString("prefix", options.prefix ?? "");
    const policy = { what: "list logs", signal: options.signal };
    const list = async (after: string) => (await call(this.#nodes, logService.listLogs, { prefix, after, allowStale }, policy)).logs;
    for await (const log of byName(list)) yield infoOf(log, allowStale);
  }

  async deleteLog(name: string, options: CallOptions = {}): Promise<void> {
    // The id keeps a repeat from deleting a new log of that name.
    const { id } = await this.openLog(name, options);
    const policy = { what: `delete log ${name}`, signal: options.signal, conclusive: [] };
    await call(this.#nodes, logService.deleteLog, { logId: id }, policy).catch(unlessGone);
  }

  /** Makes a log refuse all further entries, for ever. Its followers end after the last one. An exclusive log needs its `writer`. */
  async closeLog(name: string, options: CallOptions & { writer?: Writer | undefined } = {}): Promise<void> {
    checkOptions(options, "writer");
    const { signal, writer } = options;
    const log = await this.openLog(name, { signal });
    const request = { logId: log.id, generation: generationOf(writer, log) };
    await call(this.#nodes, logService.closeLog, request, { what: `close log ${name}`, signal, after: writer?.drained(), conclusive: [] });
  }

  /** Is Log.appendIf by name. With `create`, a missing log counts as empty, and is created with those settings. */
  async appendIf(
    name: string,
    expectedTail: bigint | Position,
    entries: readonly NewEntry[],
    options: AppendIfOptions & { create?: boolean | LogSettings | undefined } = {},
  ): Promise<AppendResult> {
    checkOptions(options, "id", "create");
    const settings = options.create === true ? {} : options.create || undefined;
    if (settings) checkFields("create", settings, settingNames);
    const log = { name: checkName("the log's name", name), id: 0n, create: settings && encodeSettings(settings) };
    return appendIf(this.#nodes, log, expectedTail, entries, options);
  }

  /** Appends to several logs, all or nothing, and returns the LSNs of each part. */
  appendAtomic(parts: readonly AtomicPart[], options: AtomicOptions = {}): Promise<AppendResult[]> {
    return appendAtomic(this.#nodes, parts, options);
  }

  /** Returns an iterator over the entries of all logs whose names begin with the prefix. */
  readPrefix(prefix: string, options: ReadPrefixOptions = {}): PrefixReader {
    return new PrefixReader(this.#nodes, prefix, options);
  }

  /**
   * Is a worker of a subscription, which its first use creates. All its workers share the entries, and each entry is handled at least once.
   * It resolves after a shutdown by `signal` or by `close`, or once the log is closed and all its entries are done. It outlasts any outage.
   */
  async work(name: string, options: WorkOptions, handler: Handler): Promise<void> {
    const worker = new Worker(this.#nodes, name, options, handler);
    this.#workers.add(worker);
    await worker.ended.finally(() => this.#workers.delete(worker));
  }

  /** Returns a URL with which a browser can read one log for a time. `baseUrl` is where the browser reaches the HTTP API. */
  link(baseUrl: string, name: string, options: LinkOptions = {}): Promise<string> {
    return makeLink(this.#nodes, baseUrl, "log", name, options);
  }

  /** Is like link, for all logs whose names begin with the prefix. */
  prefixLink(baseUrl: string, prefix: string, options: LinkOptions = {}): Promise<string> {
    return makeLink(this.#nodes, baseUrl, "prefix", prefix, options);
  }

  /**
   * Shuts the workers down, closes the open writers as Writer.close does, and then ends all other calls with the reason CLOSED.
   * It waits for the running handlers, so a handler must not await it.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    if (this.#workers.size > 0) await this.#stopWorkers(options.signal); // first, because their handlers may append
    this.#nodes.closing = true;
    const results = await Promise.allSettled([...this.#nodes.writers].map((writer) => writer.close(options)));
    this.#nodes.close();
    const failed = results.find((result) => result.status === "rejected");
    if (failed) throw failed.reason;
  }

  /** A worker's own call reports its error, also if the signal has cut its shutdown short. */
  async #stopWorkers(signal: AbortSignal | undefined): Promise<void> {
    const workers = [...this.#workers];
    for (const worker of workers) worker.stop();
    await abortable(Promise.allSettled(workers.map(({ ended }) => ended)), signal).catch(ignore);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
