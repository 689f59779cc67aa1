import timers from "node:timers";
import type { CallOptions } from "./arguments.js";
import type { LogRef, NewEntry } from "./entries.js";
import { RefusedError } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { Writer } from "./writer.js";

/** A shared writer is closed after so long without an append, because its stream keeps the program running. */
const idleMs = 1000;

/** Appends through the one writer that a client's calls share for the log. */
export async function appendShared(nodes: Nodes, log: LogRef, entry: NewEntry, options: CallOptions | undefined): Promise<bigint> {
  if (nodes.closing) throw new RefusedError(`append to log ${log.name}: the client is closed`, "CLOSED");
  const known = nodes.sharedWriters.get(log.id);
  const { writer, idle } = known && !known.writer.refusal ? known : share(nodes, log);
  idle.refresh();
  return await writer.append(entry, options);
}

function share(nodes: Nodes, log: LogRef) {
  // The buffer has no limit: a call that waited for room would hold its entry all the same.
  const writer = new Writer(nodes, log, { maxBufferBytes: Number.MAX_SAFE_INTEGER });
  function closeIfIdle(): void {
    if (!writer.queue.empty) return void shared.idle.refresh();
    if (nodes.sharedWriters.get(log.id) === shared) nodes.sharedWriters.delete(log.id);
    void writer.close(); // it reports only the failures that no call has got, and there are none
  }
  const shared = { writer, idle: timers.setTimeout(closeIfIdle, idleMs).unref() };
  nodes.sharedWriters.set(log.id, shared);
  nodes.writers.add(writer);
  return shared;
}
