// Streams of bytes to and from a node, for snapshots and large values.
import { Readable } from "node:stream";
import { ignore } from "./abort.js";
import { checkBytes, wrongType } from "./arguments.js";
import type { Attempts } from "./attempts.js";
import type { Connection } from "./connection.js";
import { type Bytes, pieceBytes } from "./entries.js";
import { UnavailableError } from "./errors.js";
import { Failure } from "./failure.js";
import type { Fields, Method } from "./rpc.js";

/** Bytes and arrays are sent again after a failure. Any other source is read only once, so each call needs a new one. */
export type Source = Bytes | Iterable<Bytes> | AsyncIterable<Bytes>;

/** The sources that an upload has begun to read. What is left of one would pass for the whole. */
const consumed = new WeakSet<object>();

/** Checks a source, and returns a function that makes one attempt to upload it after a first message. */
export function prepareUpload<Request, Response>(what: string, method: Method<Request, Response>, source: Source) {
  const whole = typeof source === "string" || source instanceof Uint8Array;
  const chunks = whole ? [Buffer.from(checkBytes("the source", source))] : source;
  const isIterable = [Symbol.iterator, Symbol.asyncIterator].some((method) => method in (Object(chunks) as object));
  if (!isIterable) throw wrongType("the source", "a string, a Uint8Array, or an iterable of those", chunks);
  checkUnread(chunks);
  let broken: Failure | undefined;
  let furthest = 0;

  return async (node: Connection, attempts: Attempts, head: Fields<Request>): Promise<Response> => {
    if (broken && consumed.has(chunks)) {
      throw new UnavailableError(`${what}: the upload broke, so call again with a new source: ${broken.message}`, { cause: broken });
    }
    let complete = false as boolean;
    async function* requests(): AsyncGenerator<object, void> {
      yield head as object;
      checkUnread(chunks); // another reader may have begun while this call connected
      if (!Array.isArray(chunks)) {
        consumed.add(chunks);
        attempts.progressed(); // the timer runs only while a piece waits for the node, and not for the source
      }
      let sent = 0;
      for await (const data of piecesOf(chunks)) {
        attempts.startTimer();
        yield { data };
        sent += data.length;
        if (sent > furthest) attempts.progressed();
        furthest = Math.max(furthest, sent);
      }
      attempts.startTimer();
      complete = true;
      yield { last: true };
    }
    const pending = requests();
    try {
      return await node.upload(method, pending as AsyncIterator<Fields<Request>>, attempts);
    } catch (thrown) {
      if (thrown instanceof Failure) {
        thrown.inDoubt &&= complete; // an upload without its last message never counts
        thrown.temporary ||= thrown.reason === "STORED"; // the next attempt asks for the LSN
        broken = thrown;
      }
      pending.return().catch(ignore); // closes the source, which may be stuck; the upload's error matters more than its own
      throw thrown;
    }
  };
}

function checkUnread(source: object): void {
  const stream = source as Readable; // the checks are false for anything else
  const used = consumed.has(source) || Readable.isDisturbed(stream) || (stream.readable as unknown) === false;
  if (!used) return;
  const problem = "the source was read before, or has ended or failed";
  throw new TypeError(`${problem}; pass a new one that starts at the beginning of the bytes`, { cause: stream.errored });
}

/** Joins and splits chunks into pieces of one size. It copies them, so the source may reuse its buffer. */
async function* piecesOf(chunks: Iterable<Bytes> | AsyncIterable<Bytes>): AsyncGenerator<Buffer, void> {
  let piece = Buffer.allocUnsafe(pieceBytes);
  let filled = 0;
  for await (const chunk of chunks) {
    let rest = checkBytes("a chunk of the source", chunk);
    while (rest.length > 0) {
      const part = rest.subarray(0, pieceBytes - filled);
      piece.set(part, filled);
      filled += part.length;
      rest = rest.subarray(part.length);
      if (filled < pieceBytes) continue;
      yield piece;
      piece = Buffer.allocUnsafe(pieceBytes);
      filled = 0;
    }
  }
  if (filled > 0) yield piece.subarray(0, filled);
}

/** Yields the first response, and then each byte once. After a failure, `request` must ask for the same bytes again. */
export async function* downloadBytes<Request, Response extends { data: Buffer }>(
  attempts: Attempts,
  method: Method<Request, Response>,
  request: (head: Response | undefined) => Fields<Request>,
): AsyncGenerator<Response, void> {
  let head: Response | undefined;
  let delivered = 0;
  let received = 0;
  function restart() {
    received = 0;
    return request(head);
  }
  for await (const response of attempts.download(method, restart)) {
    const data = response.data.subarray(delivered - received);
    received += response.data.length;
    if (head && data.length === 0) continue;
    head ??= response;
    delivered += data.length;
    attempts.progressed();
    yield { ...response, data };
  }
}
