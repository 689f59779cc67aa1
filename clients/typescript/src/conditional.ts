import { randomUUID } from "node:crypto";
import { type CallOptions, checkName } from "./arguments.js";
import { call } from "./attempts.js";
import { type AppendResult, encodeEntries, type NewEntry, type Position, toPosition, totalSize } from "./entries.js";
import { UnknownOutcomeError } from "./errors.js";
import type { DeepPartial, LogConfig } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { entryService } from "./rpc.js";

export interface AppendIfOptions extends CallOptions {
  /** Up to 128 bytes that no other append uses. A repeat with the same id, expected tail and entries, also by another process, gets the first result. */
  id?: string | undefined;
}

const entriesMax = 1000;
const bytesMax = 1_000_000;

/** The id 0 stands for whichever log has the name. */
type Target = { name: string; id: bigint; create?: DeepPartial<LogConfig> | undefined };

export async function appendIf(nodes: Nodes, log: Target, tail: bigint | Position, entries: readonly NewEntry[], options: AppendIfOptions): Promise<AppendResult> {
  const { logId, nextLsn, incarnation } = toPosition("expectedTail", tail, log.id);
  const id = checkName("id", options.id ?? randomUUID());
  const messages = encodeEntries(entries, entriesMax);
  const size = totalSize(messages);
  if (size > bytesMax) throw new RangeError(`a conditional append may have ${bytesMax} bytes, but has ${size}`);

  const request = { log: log.name, ifLogId: logId, ifTail: nextLsn, incarnation, entries: messages, id, create: log.create };
  const after = nodes.tailStarts.of(log.name);
  const policy = { what: `append to log ${log.name}`, signal: options.signal, after, conclusive: ["TAIL"], setsTtl: Boolean(log.create?.ttlMicros) };
  try {
    const { fromLsn, toLsn } = await call(nodes, entryService.appendIf, request, policy);
    return { fromLsn, toLsn };
  } catch (error) {
    if (error instanceof UnknownOutcomeError) error.message += `; a repeat is safe with the same expected tail and the option id: ${JSON.stringify(id)}`;
    throw error;
  }
}
