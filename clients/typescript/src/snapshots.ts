import { Readable } from "node:stream";
import { ignore } from "./abort.js";
import { type CallOptions, checkBytes, checkFlag, checkInteger, checkOptions, wrongType } from "./arguments.js";
import { Attempts, repeat } from "./attempts.js";
import { type Bytes, type LogRef, pieceBytes, type Position, targetOf } from "./entries.js";
import { UnavailableError } from "./errors.js";
import { Failure } from "./failure.js";
import type * as wire from "./generated/wpd/log/v1/transfer.js";
import type { Nodes } from "./nodes.js";
import { type DeepPartial, required, transferService } from "./rpc.js";
import { Writer } from "./writer.js";

export type SnapshotSource = Bytes | Iterable<Bytes> | AsyncIterable<Bytes>;

export interface SaveSnapshotOptions extends CallOptions {
  /** The log's exclusive writer. The snapshot is refused once that is fenced. */
  writer?: Writer | undefined;
  /** Trims the log up to the oldest snapshot that it keeps. */
  trim?: boolean | undefined;
  /** How many snapshots the log keeps, from 1 to 8. The default is 1, or 2 with `trim`. */
  keep?: number | undefined;
}

/** `position` is where to read on. The bytes of `data` are verified only when the stream ends without an error. */
export type Snapshot =
  | { exists: true; position: Position; data: Readable & AsyncIterable<Buffer> }
  | { exists: false; position: Position; data: undefined };

type WriteRequest = DeepPartial<wire.WriteSnapshotRequest>;

/** The sources that a save has begun to read. What is left of one would pass for a whole snapshot. */
const consumed = new WeakSet<object>();

export async function saveSnapshot(nodes: Nodes, log: LogRef, source: SnapshotSource, at: Position, options: SaveSnapshotOptions): Promise<void> {
  const head = headOf(log, at, options);
  const whole = typeof source === "string" || source instanceof Uint8Array;
  const chunks = whole ? [Buffer.from(checkBytes("the snapshot", source))] : source;
  if (!isIterable(chunks)) throw wrongType("the snapshot", "a string, a Uint8Array, or an iterable of those", chunks);
  checkUnread(chunks);
  const what = `save a snapshot of log ${log.name}`;
  let broken: Failure | undefined;
  let furthest = 0;

  await repeat(nodes, { what, signal: options.signal, conclusive: [] }, async (node, attempts) => {
    if (broken && consumed.has(chunks)) {
      throw new UnavailableError(`${what}: the upload broke, so save again from a new source: ${broken.message}`, { cause: broken });
    }
    const upload = { complete: false };
    async function* requests(): AsyncGenerator<WriteRequest, void> {
      yield head;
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
      upload.complete = true;
      yield { last: true };
    }
    const pending = requests();
    try {
      await node.upload(transferService.writeSnapshot, pending, attempts);
    } catch (thrown) {
      if (thrown instanceof Failure) {
        thrown.inDoubt &&= upload.complete; // an upload without its last message never counts
        broken = thrown;
      }
      pending.return().catch(ignore); // closes the source, which may be stuck; the upload's error matters more than its own
      throw thrown;
    }
  });
}

function headOf(log: LogRef, at: Position, options: SaveSnapshotOptions): WriteRequest {
  checkOptions(options, "writer", "trim", "keep");
  const { writer } = options;
  if (writer !== undefined) {
    if (!(writer instanceof Writer)) throw wrongType("writer", "a Writer", writer);
    if (writer.log.id !== log.id || writer.generation === 0n) throw new TypeError(`writer must be one of log ${log.name}, with a term`);
  }
  const trim = checkFlag("trim", options.trim);
  return {
    ...at,
    ...targetOf(log, at),
    generation: writer?.generation,
    trim,
    keep: checkInteger("keep", options.keep ?? (trim ? 2 : 1), 1, 8),
  };
}

function isIterable(value: unknown): boolean {
  return typeof value === "object" && value !== null && (Symbol.iterator in value || Symbol.asyncIterator in value);
}

function checkUnread(source: object): void {
  const stream = source as Readable; // the checks are false for anything else
  const used = consumed.has(source) || Readable.isDisturbed(stream) || (stream.readable as unknown) === false;
  if (!used) return;
  const problem = "the snapshot's source was read before, or has ended or failed";
  throw new TypeError(`${problem}; pass a new one that starts at the beginning of the state`, { cause: stream.errored });
}

/** Joins and splits chunks into pieces of one size. It copies them, so the source may reuse its buffer. */
async function* piecesOf(chunks: Iterable<Bytes> | AsyncIterable<Bytes>): AsyncGenerator<Buffer, void> {
  let piece = Buffer.allocUnsafe(pieceBytes);
  let filled = 0;
  for await (const chunk of chunks) {
    let rest = checkBytes("a chunk of the snapshot", chunk);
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

export async function readSnapshot(nodes: Nodes, log: LogRef, signal: AbortSignal | undefined): Promise<Snapshot> {
  const attempts = new Attempts(nodes, `read the snapshot of log ${log.name}`, signal);
  const responses = download(log.id, attempts);
  const first = await responses.next();
  const { snapshot, logId, nextLsn, incarnation } = required(first.value ?? undefined, "the snapshot's position");
  const position = { logId, nextLsn, incarnation };
  if (!snapshot) {
    attempts.end();
    return { exists: false, position, data: undefined };
  }
  const data = new Readable({
    read() {
      responses.next().then(
        (next) => this.push(next.done ? null : next.value.data),
        (error: unknown) => this.destroy(error as Error),
      );
    },
    destroy(error, done) {
      attempts.end();
      done(error);
    },
  });
  return { exists: true, position, data };
}

/** Yields the first response, and then each byte once. After a failure, it asks for the same snapshot again. */
async function* download(logId: bigint, attempts: Attempts): AsyncGenerator<wire.ReadSnapshotResponse, void> {
  let head: wire.ReadSnapshotResponse | undefined;
  let delivered = 0;
  try {
    while (true) {
      try {
        const request = { logId, snapshotId: head?.snapshot?.id };
        let received = 0;
        for await (const response of attempts.download(transferService.readSnapshot, request)) {
          const data = response.data.subarray(delivered - received);
          received += response.data.length;
          if (head && data.length === 0) continue;
          head ??= response;
          delivered += data.length;
          attempts.progressed();
          yield { ...response, data };
        }
        return;
      } catch (thrown) {
        await attempts.retry(thrown);
      }
    }
  } finally {
    attempts.end();
  }
}
