import { type CallOptions, checkInteger, checkOptions } from "./arguments.js";
import { Attempts, call, repeat } from "./attempts.js";
import { encodeEntry, type Headers, type LogRef } from "./entries.js";
import { RefusedError, WpdError } from "./errors.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { Nodes } from "./nodes.js";
import { logService, transferService } from "./rpc.js";
import { downloadBytes, prepareUpload, type Source } from "./transfers.js";
import { generationOf, type Writer } from "./writer.js";

export interface AppendValueOptions extends CallOptions {
  headers?: Headers | undefined;
  /** The log's exclusive writer. The value follows its earlier appends, and is refused once it is fenced. */
  writer?: Writer | undefined;
}

/** Sends the value as the only entry of a new producer, which can tell after a failure whether it is stored. */
export async function appendValue(nodes: Nodes, log: LogRef, source: Source, options: AppendValueOptions): Promise<bigint> {
  checkOptions(options, "headers", "writer");
  const { signal, writer } = options;
  const { headers } = encodeEntry({ data: "", headers: options.headers });
  const generation = generationOf(writer, log);
  const what = `append a value to log ${log.name}`;
  const upload = prepareUpload(what, transferService.appendValue, source);
  const after = Promise.all([writer?.drained(), nodes.tailStarts.of(log.name)]);
  const first = await call(nodes, logService.openProducer, { logId: log.id, generation }, { what, signal });
  let unused = true;

  return repeat(nodes, { what, signal, after, conclusive: [] }, async (node, attempts) => {
    const reopen = { logId: log.id, producerId: first.producerId }; // it fences the earlier attempt
    const { epoch, lastSequence, lastLsn } = unused ? first : await call(nodes, logService.openProducer, reopen, { what, signal: attempts.signal });
    if (lastSequence > 0n) return lastLsn;
    unused = false;
    attempts.inDoubt = false;
    const producer = { producerId: first.producerId, epoch, generation: generation || first.generation, sequence: 1n };
    return (await upload(node, attempts, { logId: log.id, headers, producer })).lsn;
  });
}

export function checkMaxValueBytes(value: number | undefined): number {
  return checkInteger("maxValueBytes", value ?? 64 << 20, 0);
}

export interface ValueSource {
  name: string;
  logId: bigint;
  incarnation: bigint;
  maxValueBytes: number;
}

/** Returns all bytes of the large value that an entry stands for. */
export async function readValue(nodes: Nodes, source: ValueSource, { lsn, valueBytes }: wire.Entry, signal: AbortSignal): Promise<Buffer> {
  const { name, logId, incarnation, maxValueBytes } = source;
  const what = `read the value at LSN ${lsn} of log ${name}`;
  if (valueBytes > maxValueBytes) {
    throw new RefusedError(`${what}: it has ${valueBytes} bytes; raise maxValueBytes from ${maxValueBytes} to read it`, "LIMIT");
  }
  const value = Buffer.allocUnsafe(Number(valueBytes));
  using attempts = new Attempts(nodes, what, signal);
  let received = 0;
  for await (const { data } of downloadBytes(attempts, transferService.readValue, () => ({ logId, lsn, incarnation }))) {
    value.set(data, received);
    received += data.length;
  }
  if (received !== value.length) throw new WpdError(`${what}: the node has sent ${received} of ${valueBytes} bytes`);
  return value;
}

/** Splits items so that each large value is alone in its part. A reader then holds only one of them at a time. */
export function* splitAtValues<Item>(items: Item[], isValue: (item: Item) => boolean): Generator<Item[]> {
  let from = 0;
  for (const [index, item] of items.entries()) {
    if (!isValue(item)) continue;
    if (index > from) yield items.slice(from, index);
    yield [item];
    from = index + 1;
  }
  if (from < items.length) yield items.slice(from);
}
