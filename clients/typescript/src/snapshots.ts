import { Readable } from "node:stream";
import { type CallOptions, checkFlag, checkInteger, checkOptions } from "./arguments.js";
import { Attempts, repeat } from "./attempts.js";
import { type LogRef, type Position, targetOf } from "./entries.js";
import type { Nodes } from "./nodes.js";
import { required, transferService } from "./rpc.js";
import { downloadBytes, prepareUpload, type Source } from "./transfers.js";
import { generationOf, type Writer } from "./writer.js";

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

export async function saveSnapshot(nodes: Nodes, log: LogRef, source: Source, at: Position, options: SaveSnapshotOptions): Promise<void> {
  checkOptions(options, "writer", "trim", "keep");
  const trim = checkFlag("trim", options.trim);
  const keep = checkInteger("keep", options.keep ?? (trim ? 2 : 1), 1, 8);
  const head = { ...at, ...targetOf(log, at), generation: generationOf(options.writer, log), trim, keep };
  const what = `save a snapshot of log ${log.name}`;
  const upload = prepareUpload(what, transferService.writeSnapshot, source);
  await repeat(nodes, { what, signal: options.signal, conclusive: [] }, (node, attempts) => upload(node, attempts, head));
}

export async function readSnapshot(nodes: Nodes, log: LogRef, signal: AbortSignal | undefined): Promise<Snapshot> {
  using cleanup = new DisposableStack();
  const attempts = cleanup.use(new Attempts(nodes, `read the snapshot of log ${log.name}`, signal));
  const responses = downloadBytes(attempts, transferService.readSnapshot, (head) => ({ logId: log.id, snapshotId: head?.snapshot?.id }));
  const first = await responses.next();
  const { snapshot, logId, nextLsn, incarnation } = required(first.value ?? undefined, "the snapshot's position");
  const position = { logId, nextLsn, incarnation };
  if (!snapshot) return { exists: false, position, data: undefined };

  cleanup.move(); // the stream ends the call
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
