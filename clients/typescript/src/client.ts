import { type CallOptions, checkFlag, checkInteger, checkName, checkOptions, checkString, type FreshOptions } from "./arguments.js";
import { AtomicAppender, type AtomicPart } from "./atomic.js";
import { call } from "./attempts.js";
import type { AppendResult } from "./entries.js";
import { isRefusal, unlessGone } from "./failure.js";
import type { LogConfig } from "./generated/wpd/log/v1/log.js";
import { type LinkOptions, LinkSigner } from "./links.js";
import { infoOf, Log, type LogInfo } from "./log.js";
import { type ConnectOptions, Nodes } from "./nodes.js";
import { PrefixReader, type ReadPrefixOptions } from "./prefix-reader.js";
import { type DeepPartial, logService, required } from "./rpc.js";
import type { Writer } from "./writer.js";

/** An existing log keeps its settings. The `wpd` command changes them, and has the others. */
export interface CreateLogOptions extends CallOptions {
  /** Opens the log if it exists. */
  existOk?: boolean | undefined;
  /** The size of the largest entry, with its headers. The default is 1 MiB. */
  maxEntryBytes?: number | undefined;
  /** Entries are removed at this age. By default they stay. */
  retentionAgeMs?: number | undefined;
  /** The oldest entries are removed when the log has more stored bytes than this. */
  retentionBytes?: number | undefined;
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
  readonly #atomic: AtomicAppender;
  readonly #links: LinkSigner;
  readonly #writers = new Set<Writer>();

  /** @internal */
  constructor(nodes: Nodes) {
    this.#nodes = nodes;
    this.#atomic = new AtomicAppender(nodes);
    this.#links = new LinkSigner(nodes);
  }

  /** Creates a log. Without `existOk`, it rejects with an ExistsError if the name is taken. */
  async createLog(name: string, options: CreateLogOptions = {}): Promise<Log> {
    checkOptions(options, "existOk", "maxEntryBytes", "retentionAgeMs", "retentionBytes");
    const { signal } = options;
    const existOk = checkFlag("existOk", options.existOk);
    const request = { name: checkName("the log's name", name), config: configOf(options) };
    const policy = { what: `create log ${name}`, signal, conclusive: existOk ? ["EXISTS"] : [] };
    try {
      const { log } = await call(this.#nodes, logService.createLog, request, policy);
      return new Log(this.#nodes, this.#writers, required(log, "the log"));
    } catch (error) {
      if (existOk && isRefusal(error, "EXISTS")) return this.openLog(name, { signal });
      throw error;
    }
  }

  /** Returns an existing log, or rejects with a NotFoundError. */
  async openLog(name: string, options: CallOptions = {}): Promise<Log> {
    checkOptions(options);
    const request = { name: checkName("the log's name", name), idOnly: true };
    const { log } = await call(this.#nodes, logService.getLog, request, { what: `open log ${name}`, signal: options.signal });
    return new Log(this.#nodes, this.#writers, required(log, "the log"));
  }

  /** Iterates over the logs whose names begin with the prefix, in the order of their names. */
  async *listLogs(options: ListLogsOptions = {}): AsyncGenerator<LogInfo, void> {
    checkOptions(options, "prefix", "linearizable");
    const allowStale = !checkFlag("linearizable", options.linearizable, true);
    const prefix = checkString("prefix", options.prefix ?? "");
    let after = "";
    while (true) {
      const request = { prefix, after, allowStale };
      const { logs } = await call(this.#nodes, logService.listLogs, request, { what: "list logs", signal: options.signal });
      const last = logs.at(-1);
      if (!last) return;
      yield* logs.map((log) => infoOf(log, allowStale));
      after = last.name;
    }
  }

  async deleteLog(name: string, options: CallOptions = {}): Promise<void> {
    // The id keeps a repeat from deleting a new log of that name.
    const { id } = await this.openLog(name, options);
    const policy = { what: `delete log ${name}`, signal: options.signal, conclusive: [] };
    await call(this.#nodes, logService.deleteLog, { logId: id }, policy).catch(unlessGone);
  }

  /** Appends to several logs, all or nothing, and returns the LSNs of each part. */
  async appendAtomic(parts: readonly AtomicPart[], options: CallOptions = {}): Promise<AppendResult[]> {
    checkOptions(options);
    return this.#atomic.append(parts, options.signal);
  }

  /** Returns an iterator over the entries of all logs whose names begin with the prefix. */
  readPrefix(prefix: string, options: ReadPrefixOptions = {}): PrefixReader {
    return new PrefixReader(this.#nodes, prefix, options);
  }

  /** Returns a URL with which a browser can read one log for a time. `baseUrl` is where the browser reaches the HTTP API. */
  link(baseUrl: string, name: string, options: LinkOptions = {}): Promise<string> {
    return this.#links.link(baseUrl, "log", name, options);
  }

  /** Is like link, for all logs whose names begin with the prefix. */
  prefixLink(baseUrl: string, prefix: string, options: LinkOptions = {}): Promise<string> {
    return this.#links.link(baseUrl, "prefix", prefix, options);
  }

  /** Closes the open writers as Writer.close does, and then ends all other calls with the reason CLOSED. */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options);
    const results = await Promise.allSettled([...this.#writers].map((writer) => writer.close(options)));
    this.#nodes.close();
    const failed = results.find((result) => result.status === "rejected");
    if (failed) throw failed.reason;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function configOf({ maxEntryBytes, retentionAgeMs, retentionBytes }: CreateLogOptions): DeepPartial<LogConfig> {
  const config: DeepPartial<LogConfig> = {};
  if (maxEntryBytes !== undefined) config.entryBytesMax = checkInteger("maxEntryBytes", maxEntryBytes, 1, 8 << 20);
  if (retentionAgeMs !== undefined) config.retentionAgeMicros = BigInt(checkInteger("retentionAgeMs", retentionAgeMs, 1)) * 1000n;
  if (retentionBytes !== undefined) config.retentionBytes = BigInt(checkInteger("retentionBytes", retentionBytes, 1));
  return config;
}
