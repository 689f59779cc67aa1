import { once } from "node:events";
import * as grpc from "@grpc/grpc-js";
import { abortable, ignore, onAbort } from "./abort.js";
import type { Attempts } from "./attempts.js";
import { Failure } from "./failure.js";
import { type Fields, logService, type Method, required } from "./rpc.js";

/** A frozen node accepts connections and never answers. Keepalive begins only once a connection is established. */
const connectTimeoutMs = 4000;

export const channelOptions: grpc.ChannelOptions = {
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.max_receive_message_length": 64 << 20,
  "grpc.enable_retries": 0, // the library must know how often it has sent a request
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0, // as the command; a proxy would get even the loopback's calls, with their token
  "grpc.dns_min_time_between_resolutions_ms": 1000, // a node may return at another address, and the default is 30 s
  "grpc.service_config_disable_resolution": 1, // a TXT record must not change these settings
  "grpc.use_local_subchannel_pool": 1, // so that closing the channel closes its connection
  "grpc-node.flow_control_window": 2 << 20, // the default of 64 KiB limits a read to that much per round trip
};

export interface Credentials {
  channel: grpc.ChannelCredentials;
  options: grpc.ChannelOptions;
}

/** The connection to one node. Each method makes one attempt, which ends with a Failure if the signal aborts. */
export class Connection {
  readonly address: string;
  /** The readers and writers that have a place on this connection. */
  readonly streams = new Set<object>();
  readonly #credentials: Credentials;
  #channel: grpc.Client | undefined;

  constructor(address: string, credentials: Credentials) {
    this.address = address;
    this.#credentials = credentials;
  }

  get #client(): grpc.Client {
    const { channel, options } = this.#credentials;
    this.#channel ??= new grpc.Client(`dns:${this.address}`, channel, { ...channelOptions, ...options });
    return this.#channel;
  }

  get connected(): boolean {
    return this.#channel?.getChannel().getConnectivityState(false) === grpc.connectivityState.READY;
  }

  /** Connects with a call that changes nothing. If that fails, the caller knows that its own request was not sent. */
  async hello(attempt: Attempts) {
    const client = this.#client;
    try {
      return await this.unary(logService.hello, {}, attempt, { deadline: Date.now() + connectTimeoutMs });
    } catch (thrown) {
      if (!(thrown instanceof Failure)) throw thrown;
      // grpc-js would wait for this handshake for ever, even if the node's host is gone.
      const stuck = thrown.code === grpc.status.DEADLINE_EXCEEDED && client === this.#channel && !this.connected;
      if (stuck) this.close();
      thrown.inDoubt = false;
      throw thrown;
    }
  }

  unary<Request, Response>(method: Method<Request, Response>, request: Fields<Request>, attempt: Attempts, options = {}): Promise<Response> {
    return new Promise((resolve, reject) => {
      const done: grpc.requestCallback<Response> = (error, response) => (error ? reject(new Failure(this.address, error)) : resolve(response as Response));
      cancelOnAbort(this.#client.makeUnaryRequest(method.path, method.encode, method.decode, request, metadataOf(attempt), options, done), attempt.signal);
    });
  }

  /**
   * Opens a stream, which takes encoded requests. On the wire, all kinds of streams are alike.
   * `ended` resolves with its failure, if any, once the responses that it has received are read.
   */
  stream<Request, Response>(method: Method<Request, Response>, attempt: Attempts) {
    const call = this.#client.makeBidiStreamRequest(method.path, (request: Buffer) => request, method.decode, metadataOf(attempt));
    cancelOnAbort(call, attempt.signal);
    call.on("error", ignore); // the status has the same facts
    const status = new Promise<grpc.StatusObject>((resolve) => call.once("status", resolve));
    const drained = new Promise((resolve) => call.once("end", resolve));
    const ended = drained.then(() => status).then((end) => (end.code === grpc.status.OK ? undefined : new Failure(this.address, end)));
    return { call, ended };
  }

  /** Yields the responses, and receives at most 16 of them ahead of the caller. An error overtakes those that wait behind them. */
  async *download<Request, Response>(method: Method<Request, Response>, request: Fields<Request>, attempt: Attempts): AsyncGenerator<Response, void> {
    const { call, ended } = this.stream(method, attempt);
    call.end(method.encode(request));
    let wake = ignore;
    call.on("readable", () => wake());
    call.on("end", () => wake());
    try {
      // `for await` would drop the responses that were received before an error.
      while (!call.readableEnded) {
        const response = call.read() as Response | null;
        if (response) yield response;
        else await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      call.cancel();
    }
    const failure = await ended;
    if (failure) throw failure;
  }

  /** Sends the requests as fast as the node takes them. If their source throws, it cancels the call. */
  async upload<Request, Response>(method: Method<Request, Response>, requests: AsyncIterator<Fields<Request>> | Iterator<Fields<Request>>, attempt: Attempts): Promise<Response> {
    const { call, ended } = this.stream(method, attempt);
    let response: Response | undefined;
    call.on("data", (received: Response) => (response = received));
    const over = new AbortController();
    void ended.then(() => over.abort());
    try {
      while (true) {
        const next = await abortable(Promise.resolve(requests.next()), over.signal);
        if (next.done) break;
        if (!call.write(method.encode(next.value))) await once(call, "drain", { signal: over.signal }).catch(() => ended);
      }
      call.end();
    } catch (thrown) {
      call.cancel();
      if (!over.signal.aborted) throw thrown;
    }
    const failure = await ended;
    if (failure) throw failure;
    return required(response, "a message");
  }

  close(): void {
    this.#channel?.close();
    this.#channel = undefined;
  }
}

function metadataOf({ token }: Attempts): grpc.Metadata {
  const metadata = new grpc.Metadata();
  if (token !== undefined) metadata.set("authorization", `Bearer ${token}`);
  return metadata;
}

function cancelOnAbort(call: grpc.Call, signal: AbortSignal): void {
  const withdraw = onAbort(signal, () => call.cancel());
  call.once("status", withdraw);
}
