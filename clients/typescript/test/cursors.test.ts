import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import * as grpc from "@grpc/grpc-js";
import type { CommitCursorRequest } from "../src/generated/wpd/log/v1/cursor.js";
import type { ReadEntriesRequest } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import { FencedError } from "../src/index.js";
import { nodeError, startFake } from "./fake-node.js";

type Done = grpc.sendUnaryData<unknown>;

/** Starts a node with one cursor, which does not exist while its epoch is 0. */
async function startNode(t: TestContext) {
  const cursor = { epoch: 0n, nextLsn: 1n, tombstonesFrom: 9n };
  const reads: ReadEntriesRequest[] = [];
  const node = await startFake(t, {
    readEntries(call: grpc.ServerWritableStream<ReadEntriesRequest, unknown>) {
      reads.push(call.request);
      call.write({ nextLsn: 3n, entries: [{ lsn: 1n }, { lsn: 2n }] });
      call.end();
    },
    openCursor(_: unknown, done: Done) {
      cursor.epoch++;
      done(null, { cursor: { ...cursor } });
    },
    getCursor(_: unknown, done: Done) {
      done(cursor.epoch > 0n ? null : nodeError(grpc.status.NOT_FOUND, { reason: ErrorReason.ERROR_REASON_NOT_FOUND }), { cursor });
    },
    commitCursor({ request }: grpc.ServerUnaryCall<CommitCursorRequest, unknown>, done: Done) {
      done(request.epoch === cursor.epoch ? null : nodeError(grpc.status.ABORTED, { reason: ErrorReason.ERROR_REASON_FENCED }), {});
    },
  });
  return { ...node, cursor, reads };
}

test("only the newer of two readers of one Log commits", async (t) => {
  const { log, reads } = await startNode(t);
  const fenced = log.read({ cursor: "c" });
  const newer = log.read({ cursor: "c" });
  await fenced.next();
  await newer.next();
  assert.equal(reads[0]?.tombstonesFrom, 9n);
  await assert.rejects(log.commitCursor("c", fenced.position), FencedError);
  await assert.rejects(log.commitCursor("c", 2n), { name: "FencedError", message: /pass the position/ });
  await log.commitCursor("c", { ...newer.position, nextLsn: 3n });
});

test("readers that follow each other may commit an LSN", async (t) => {
  const { log, cursor } = await startNode(t);
  for (let round = 0; round < 3; round++) {
    for await (const { lsn } of log.read({ cursor: "c" })) await log.commitCursor("c", lsn + 1n);
  }
  assert.equal(cursor.epoch, 3n);
});

test("a commit without a reader only creates the cursor", async (t) => {
  const { client, log, cursor } = await startNode(t);
  await log.commitCursor("c", 2n);
  await (await client.openLog("orders")).commitCursor("c", 3n);
  assert.equal(cursor.epoch, 1n);
});
