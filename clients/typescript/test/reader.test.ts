import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import type { ReadEntriesRequest } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import type { ReadPrefixRequest } from "../src/generated/wpd/log/v1/prefix.js";
import type { Entry } from "../src/index.js";
import { nodeError, startFake } from "./fake-node.js";

type Read = grpc.ServerWritableStream<ReadEntriesRequest, unknown>;
type PrefixRead = grpc.ServerWritableStream<ReadPrefixRequest, unknown>;

function page(nextLsn: bigint, ...lsns: bigint[]) {
  return { nextLsn, incarnation: 3n, entries: lsns.map((lsn) => ({ lsn })) };
}

async function collect(reader: AsyncIterable<Entry>, lsns: bigint[] = []): Promise<bigint[]> {
  for await (const { lsn } of reader) lsns.push(lsn);
  return lsns;
}

test("a read resumes past a gap, with the log's id and the incarnation", async (t) => {
  const requests: ReadEntriesRequest[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      requests.push(call.request);
      call.write(requests.length === 1 ? page(5n, 1n) : page(6n, 5n));
      if (requests.length === 1) call.emit("error", { code: grpc.status.UNAVAILABLE });
      else call.end();
    },
  });
  const reader = log.read();
  assert.deepEqual(await collect(reader), [1n, 5n]);
  assert.deepEqual([requests[1]?.logId, requests[1]?.value, requests[1]?.level?.incarnation], [7n, 5n, 3n]);
  assert.deepEqual(reader.position, { logId: 7n, nextLsn: 6n, incarnation: 3n });
});

test("a read that an open transaction cuts short waits for it", async (t) => {
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      const waits = call.request.level?.linearizable;
      const trailers = new grpc.Metadata();
      if (!waits) trailers.set("wpd-open-transaction", "1");
      call.write(waits ? page(3n, 2n) : page(2n, 1n));
      call.end(trailers);
    },
  });
  assert.deepEqual(await collect(log.read()), [1n, 2n]);
});

test("entries that a loss has overtaken come before its error", async (t) => {
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      if (call.request.toLsn === 3n) call.write(page(3n, 1n, 2n), () => call.end());
      else call.emit("error", nodeError(grpc.status.DATA_LOSS, { reason: ErrorReason.ERROR_REASON_DATA_LOSS, from: 3n, to: 9n }));
    },
  });
  const lsns: bigint[] = [];
  await assert.rejects(collect(log.read({ from: 1n }), lsns), { name: "DataLossError", fromLsn: 3n, toLsn: 9n });
  assert.deepEqual(lsns, [1n, 2n]);
});

for (const how of ["break", "close", "signal", "client"]) {
  test(`an idle follower ends its call: ${how}`, async (t) => {
    let cancelled: Promise<unknown> | undefined;
    const { client, log } = await startFake(t, {
      readEntries(call: Read) {
        cancelled = once(call, "cancelled");
        call.write(page(2n, 1n));
      },
    });
    const controller = new AbortController();
    const reader = log.read({ follow: true, signal: controller.signal });
    assert.equal((await reader.next()).value?.lsn, 1n);
    if (how === "break") await reader.return();
    const waiting = reader.next();
    if (how === "close") await reader.close();

    if (how === "signal") {
      controller.abort();
      await assert.rejects(waiting, { name: "AbortError" });
    } else if (how === "client") {
      await Promise.all([client.close(), assert.rejects(waiting, { reason: "CLOSED" })]);
    } else {
      assert.equal((await waiting).done, true);
    }
    await cancelled;
  });
}

test("a reader that resumes before an expired tombstone is warned, and one from the beginning is not", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      call.write(page(2n));
      call.write({ ...page(9n, 8n), cleaned: { toLsn: 9n, droppedTombstoneLsn: 5n } });
      call.end();
    },
  });
  await collect(log.read());
  assert.equal(warn.mock.callCount(), 0);
  await collect(log.read({ from: 2n }));
  assert.equal(warn.mock.callCount(), 1);
});

function prefixPage(position: string, ...lsns: bigint[]) {
  return { position, logs: [{ log: "a", logId: 1n, entries: lsns.map((lsn) => ({ lsn })) }] };
}

test("the read of a prefix skips what a resumed call repeats", async (t) => {
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      const resumed = call.request.from === "p1";
      call.write(resumed ? prefixPage("p2", 2n, 3n) : prefixPage("p1", 1n, 2n));
      if (resumed) call.end();
      else call.emit("error", { code: grpc.status.UNAVAILABLE });
    },
  });
  const reader = client.readPrefix("");
  assert.deepEqual(await collect(reader), [1n, 2n, 3n]);
  assert.equal(reader.position, "p2");
});

test("the read of a prefix warns of missed deletions", async (t) => {
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      call.write({ position: "p1", missedDeletions: ["table"] });
      call.end();
    },
  });
  const warned = once(process, "warning") as Promise<[Error]>;
  await collect(client.readPrefix(""));
  const [warning] = await warned;
  assert.match(warning.message, /tombstones of log table/);
});

test("the read of a prefix reports a loss after the entries before it", async (t) => {
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      if (call.request.from === "p1") {
        const loss = { reason: ErrorReason.ERROR_REASON_DATA_LOSS, from: 2n, to: 3n, resume: "p3", what: "a" };
        call.emit("error", nodeError(grpc.status.DATA_LOSS, loss));
        return;
      }
      call.write(prefixPage("p1", 1n));
      call.emit("error", { code: grpc.status.UNAVAILABLE });
    },
  });
  const lsns: bigint[] = [];
  await assert.rejects(collect(client.readPrefix(""), lsns), { name: "DataLossError", resume: "p3", message: /in log a/ });
  assert.deepEqual(lsns, [1n]);
});
