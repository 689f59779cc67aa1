import { constants } from "node:buffer";
import { checkInteger } from "./arguments.js";
import { repeat } from "./attempts.js";
import { RefusedError, WpdError } from "./errors.js";
import type * as wire from "./generated/wpd/log/v1/entry.js";
import type { Nodes } from "./nodes.js";
import { transferService } from "./rpc.js";

export function checkMaxValueBytes(value: number | undefined): number {
  return checkInteger("maxValueBytes", value ?? 64 << 20, 0, constants.MAX_LENGTH);
}

export interface ValueSource {
  name: string;
  logId: bigint;
  incarnation: bigint;
  maxValueBytes: number;
}

/** Returns all bytes of the large value that an entry stands for. */
export async function readValue(nodes: Nodes, source: ValueSource, entry: wire.Entry, signal: AbortSignal): Promise<Buffer> {
  const { name, logId, incarnation, maxValueBytes } = source;
  const { lsn, valueBytes } = entry;
  const what = `read the value at LSN ${lsn} of log ${name}`;
  if (valueBytes > maxValueBytes) {
    throw new RefusedError(`${what}: it has ${valueBytes} bytes; raise maxValueBytes from ${maxValueBytes} to read it`, "LIMIT");
  }
  const value = Buffer.allocUnsafe(Number(valueBytes));
  let furthest = 0;
  await repeat(nodes, { what, signal }, async (_, attempts) => {
    let received = 0;
    for await (const { data } of attempts.download(transferService.readValue, { logId, lsn, incarnation })) {
      value.set(data, received);
      received += data.length;
      if (received > furthest) attempts.progressed();
      furthest = Math.max(furthest, received);
    }
    if (received !== value.length) throw new WpdError(`${what}: the node has sent ${received} of ${valueBytes} bytes`);
  });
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
