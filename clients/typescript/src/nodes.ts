import { isIP, isIPv4 } from "node:net";
import type { ConnectionOptions } from "node:tls";
import * as grpc from "@grpc/grpc-js";
import { type CallOptions, checkBytes, checkFields, checkInteger, checkOptions, checkString, wrongType } from "./arguments.js";
import { Connection, type Credentials } from "./connection.js";
import type { Bytes } from "./entries.js";
import { RefusedError } from "./errors.js";
import { TailStarts } from "./tail-starts.js";
import { type TokenSource, tokenSourceOf } from "./tokens.js";
import type { Writer } from "./writer.js";

export interface ConnectOptions extends CallOptions {
  /** A token's secret, or a function that is asked for it before each attempt of a call. Without TLS, it is sent only to the loopback. */
  token?: string | TokenSource | undefined;
  /** The path of a file with the token. It is read again for each attempt. */
  tokenFile?: string | undefined;
  /** `true` trusts the authorities that Node.js trusts. `ca`, `cert` and `key` are PEM text, not paths. */
  tls?: boolean | { ca?: Bytes | undefined; cert?: Bytes | undefined; key?: Bytes | undefined; serverName?: string | undefined } | undefined;
  /** How long a call is repeated without progress before it fails. The default is a minute. */
  timeoutMs?: number | undefined;
}

/** A node's default streams_max. It leaves a connection room for 64 other calls. */
const streamsPerConnection = 256;
const warningIntervalMs = 60_000;

/** The nodes of a client, and the state that its calls share. All calls go to one node until it fails. */
export class Nodes {
  readonly timeoutMs: number;
  readonly count: number;
  readonly token: TokenSource | undefined;
  readonly tailStarts = new TailStarts();
  /** The writers that the client must close. */
  readonly writers = new Set<Writer>();
  /** Those of Log.append, by log id. */
  readonly sharedWriters = new Map<bigint, { writer: Writer; idle: NodeJS.Timeout }>();
  /** The client waits for those writers, and would not wait for another. */
  closing = false;
  /** Transactional ids that no call uses now. They are reused, because a new one costs a write and a cluster has only so many. */
  readonly idleAtomicIds: { id: string; sequence: bigint }[] = [];
  /** The last token of which a node has said that it can sign links. */
  linkSigner: { secret: string; clusterId: string } | undefined;
  readonly #credentials: Credentials;
  /** For each node, its first connection and those that further streams have needed. */
  readonly #connections: Connection[][];
  readonly #closed = new AbortController();
  /** Aborts when the client closes. */
  readonly closed: AbortSignal = this.#closed.signal;
  #index = 0;
  #warnedAt = -Infinity;

  constructor(addresses: string | readonly string[], options: ConnectOptions) {
    checkOptions(options, "token", "tokenFile", "tls", "timeoutMs");
    this.timeoutMs = checkInteger("timeoutMs", options.timeoutMs ?? 60_000, 1, 2 ** 31 - 1);
    const list = parseAddresses(addresses);
    this.count = list.length;
    this.token = tokenSourceOf(options);
    this.#credentials = credentialsOf(options);
    const remote = list.find((address) => !isLoopback(address));
    if (this.token && !options.tls && remote !== undefined) {
      throw new TypeError(`a token for ${remote} needs the option tls: without it, tokens are sent only to the loopback`);
    }
    this.#connections = list.map((address) => [new Connection(address, this.#credentials)]);
  }

  /** The first connection to the current node. Short calls share it, and wait at the client if it is full. */
  get current(): Connection {
    return this.#connections[this.#index]?.[0] as Connection;
  }

  /** Returns a connection to the current node that has room for a stream, which may stay open for ever. */
  withRoom(): Connection {
    const connections = this.#connections[this.#index] as Connection[];
    const free = connections.find(({ streams }) => streams.size < streamsPerConnection);
    if (free) return free;
    const added = new Connection(this.current.address, this.#credentials);
    connections.push(added);
    return added;
  }

  /** Emits a process warning, but only one a minute, because a thousand followers may have the same problem. */
  warnOfRetries(message: string): void {
    if (performance.now() - this.#warnedAt < warningIntervalMs) return;
    this.#warnedAt = performance.now();
    process.emitWarning(message, { code: "WPD_RETRYING" });
  }

  /** Goes on to the next node, unless another call has left this one already. */
  leave(node: Connection | undefined): void {
    if (node && this.#connections[this.#index]?.includes(node)) this.#index = (this.#index + 1) % this.count;
  }

  close(): void {
    this.#closed.abort(new RefusedError("the client is closed", "CLOSED"));
    for (const connection of this.#connections.flat()) connection.close();
  }
}

function parseAddresses(addresses: unknown): string[] {
  const list = typeof addresses === "string" ? addresses.split(",") : addresses;
  if (!Array.isArray(list)) throw wrongType("addresses", "a string or an array", addresses);
  if (list.length === 0) throw new RangeError("addresses must have at least one HOST:PORT");
  return list.map((item) => {
    const address = checkString("an address", item).trim();
    const port = Number(/^(?:[\w.-]+|\[[\w:.%]+\]):(\d+)$/.exec(address)?.[1]);
    const valid = port >= 1 && port <= 65535;
    if (!valid) throw wrongType("an address", "HOST:PORT, such as 127.0.0.1:7070", address);
    return address;
  });
}

function isLoopback(address: string): boolean {
  const host = address.slice(0, address.lastIndexOf(":"));
  return host === "localhost" || host === "[::1]" || (isIPv4(host) && host.startsWith("127."));
}

function credentialsOf({ tls = false }: ConnectOptions): Credentials {
  if (tls === false) return { channel: grpc.credentials.createInsecure(), options: {} };

  const settings = tls === true ? {} : tls;
  checkFields("tls", settings, ["ca", "cert", "key", "serverName"]);
  const { ca, cert, key, serverName } = settings;
  if ((cert === undefined) !== (key === undefined)) throw new TypeError("tls.cert and tls.key must be given together");
  const options: grpc.ChannelOptions = {};
  if (serverName !== undefined) options["grpc.ssl_target_name_override"] = checkString("tls.serverName", serverName);
  const channel = grpc.credentials.createSsl(pem("tls.ca", ca), pem("tls.key", key), pem("tls.cert", cert));
  mendHandshakes(channel);
  return { channel, options };
}

/** Corrects two things in the TLS handshakes of grpc-js, for which it has no options. */
function mendHandshakes(credentials: grpc.ChannelCredentials): void {
  const create = credentials._createSecureConnector.bind(credentials);
  credentials._createSecureConnector = (...args) => {
    const connector = create(...args);

    // It sends an IP address as the server's name, which Node.js refuses. The certificate is still checked against the address.
    const { connectionOptions } = connector as { connectionOptions?: ConnectionOptions };
    if (connectionOptions?.servername && isIP(connectionOptions.servername)) delete connectionOptions.servername;

    // It never ends a handshake with a frozen node, and that socket would keep the program from exiting.
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => connect(socket.unref()); // grpc-js refs the connection while it has calls
    return connector;
  };
}

function pem(name: string, value: Bytes | undefined): Buffer | null {
  if (value === undefined) return null;
  const text = checkBytes(name, value);
  if (!text.includes("-----BEGIN ")) throw new TypeError(`${name} must be PEM text; if you have a path, read the file`);
  return text;
}
