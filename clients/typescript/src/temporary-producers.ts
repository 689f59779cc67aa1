// AppendStream needs a named producer, and a log keeps only 1,024 names by default. So a writer without a name makes
// one up, and deletes it when it closes. The names that crashed programs leave are deleted when the log has no room.
import { randomUUID } from "node:crypto";
import { debuglog } from "node:util";
import { call } from "./attempts.js";
import { isRefusal, messageOf } from "./failure.js";
import type { Producer } from "./generated/wpd/log/v1/log.js";
import type { Nodes } from "./nodes.js";
import { logService } from "./rpc.js";

const debug = debuglog("wpd");
const prefix = "wpd-temp-";
const abandonedAfterMs = 10 * 60_000;
const deletionsMax = 32;
const cleanupTimeoutMs = 2000;

/** The name has its time of creation, because the log has no time for a producer that has not appended. */
export function temporaryName(): string {
  return `${prefix}${Date.now()}-${randomUUID()}`;
}

/** Deletes a writer's own name. A failure is no error for the user, because deleteAbandoned makes up for it. */
export async function deleteTemporary(nodes: Nodes, logId: bigint, name: string): Promise<void> {
  const policy = { what: `delete producer ${name}`, signal: undefined, timeoutMs: cleanupTimeoutMs };
  try {
    await call(nodes, logService.deleteProducer, { logId, name }, policy);
  } catch (error) {
    debug("%s", messageOf(error));
  }
}

/** Deletes some temporary names that have been idle for long, and reports whether it found any. */
export async function deleteAbandoned(nodes: Nodes, logId: bigint, signal: AbortSignal): Promise<boolean> {
  const policy = { what: "delete abandoned producers", signal };
  const { producers } = await call(nodes, logService.listProducers, { logId, after: prefix }, policy);
  const abandoned = producers.filter(isAbandoned).slice(0, deletionsMax);
  const deletions = abandoned.map(async ({ name }) => {
    try {
      await call(nodes, logService.deleteProducer, { logId, name }, policy);
    } catch (error) {
      if (!isRefusal(error, "NOT_FOUND")) throw error;
    }
  });
  await Promise.all(deletions);
  return abandoned.length > 0;
}

function isAbandoned({ name, timeMicros }: Producer): boolean {
  if (!name.startsWith(prefix)) return false;
  const createdMs = Number.parseInt(name.slice(prefix.length));
  const usedMs = Math.max(createdMs, Number(timeMicros / 1000n));
  return Date.now() - usedMs > abandonedAfterMs;
}
