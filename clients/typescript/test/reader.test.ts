import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import type { AppendStreamRequest, ReadEntriesRequest } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import { Level } from "../src/generated/wpd/log/v1/log.js";
import type { ReadPrefixRequest } from "../src/generated/wpd/log/v1/prefix.js";
import type { Entry, Position } from "../src/index.js";
import { always, nodeError, startFake } from "./fake-node.js";

type Read = grpc.ServerWritableStream<ReadEntriesRequest, unknown>;
type PrefixRead = grpc.ServerWritableStream<ReadPrefixRequest, unknown>;

function page(nextLsn: bigint, ...lsns: bigint[]) {
  return { nextLsn, incarnation: 3n, tombstonesFrom: 0n, entries: lsns.map((lsn) => ({ lsn })) };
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

test("a read resumes with the last history, and so does its stored position", async (t) => {
  const histories: (string | undefined)[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      histories.push(call.request.level?.history);
      call.write(histories.length === 1 ? { ...page(5n, 1n), history: "h6a1b2c3n5" } : page(5n));
      if (histories.length === 1) call.emit("error", { code: grpc.status.UNAVAILABLE });
      else call.end();
    },
  });
  const reader = log.read();
  await collect(reader);
  const stored = JSON.stringify(reader.position, (_, value: unknown) => (typeof value === "bigint" ? value.toString() : value));
  const from = JSON.parse(stored, (_, value: unknown) => (typeof value === "string" ? BigInt(value) : value)) as Position;
  await collect(log.read({ from }));
  assert.deepEqual(histories, ["", "h6a1b2c3n5", "h6a1b2c3n5"]);
});

test("a read is linearizable and strict by default", async (t) => {
  const requests: ReadEntriesRequest[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      requests.push(call.request);
      call.end();
    },
  });
  for (const options of [{}, { follow: true }, { linearizable: true }, { linearizable: false, strict: false }]) await collect(log.read(options));
  const levels = [{ linearizable: true, byDefault: true }, {}, { linearizable: true }, { allowStale: true }];
  assert.deepEqual(requests.map(({ level }) => level), levels.map((level) => Level.create(level)));
  assert.deepEqual(requests.map(({ strict }) => strict), [true, true, true, false]);
});

for (const kind of ["log", "prefix"]) {
  test(`an append waits for an earlier read from the tail: ${kind}`, async (t) => {
    const events = new EventEmitter();
    const order: string[] = [];
    const hold = (call: Read) => void events.emit("read", call);
    const { client, log } = await startFake(t, {
      readEntries: hold,
      readPrefix: hold,
      appendIf(_: unknown, done: grpc.sendUnaryData<unknown>) {
        order.push("append");
        done(null, {});
      },
      appendStream(stream: grpc.ServerDuplexStream<AppendStreamRequest, unknown>) {
        stream.on("end", () => stream.end());
        stream.on("data", ({ batch }: AppendStreamRequest) => {
          if (batch) order.push("append");
          stream.write(batch ? { appended: { sequence: batch.sequence, fromLsn: 5n } } : { opened: { resume: "r" } });
        });
      },
    });
    const writer = await log.writer();
    const options = { from: "tail", follow: true } as const;
    const reader = kind === "log" ? log.read(options) : client.readPrefix("ord", options);
    const appends = Promise.all([writer.append("a"), log.appendIf(6n, ["b"])]);
    assert.throws(() => reader.position, /not known yet/);

    const [call] = (await once(events, "read")) as [Read];
    await log.info(); // an append that did not wait would arrive meanwhile
    order.push("start");
    call.write({ ...page(5n), position: "p5" });
    await Promise.all([appends, reader.ready()]);
    assert.deepEqual(order, ["start", "append", "append"]);
    assert.deepEqual(reader.position, kind === "log" ? { logId: 7n, nextLsn: 5n, incarnation: 3n } : "p5");
  });
}

test("a failed start at the tail is thrown by the loop, and holds up no append", async (t) => {
  const { log } = await startFake(t, {
    readEntries: (call: Read) => void call.emit("error", nodeError(grpc.status.NOT_FOUND, { reason: ErrorReason.ERROR_REASON_DELETED })),
    appendIf: always({}),
  });
  const reader = log.read({ from: "tail" });
  await log.appendIf(1n, ["a"]);
  await assert.rejects(collect(reader), { name: "DeletedError" });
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

test("a poll that gives up leaves the entry to a later one", async (t) => {
  const called = Promise.withResolvers<Read>();
  const { log } = await startFake(t, { readEntries: called.resolve });
  await using reader = log.read({ follow: true });
  const poll = new AbortController();
  const first = reader.next({ signal: poll.signal });
  const call = await called.promise;
  poll.abort();
  call.write(page(3n, 1n, 2n));
  await assert.rejects(first, { name: "AbortError" });
  await reader.ready();
  assert.equal((await reader.next({ signal: new AbortController().signal })).value?.lsn, 1n);
});

const cleaned = { toLsn: 9n, droppedTombstoneLsn: 5n };

test("a first pass resumes with its tombstonesFrom", async (t) => {
  const requests: ReadEntriesRequest[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      requests.push(call.request);
      call.write({ ...page(3n, 2n), cleaned, tombstonesFrom: 9n });
      call.end();
    },
  });
  const reader = log.read({ from: 1n });
  await collect(reader);
  await collect(log.read({ from: reader.position }));
  assert.deepEqual([requests[1]?.value, requests[1]?.tombstonesFrom], [3n, 9n]);
});

test("a read fails where a node of 0.8.0 would give a wrong result", async (t) => {
  const readEntries = (call: Read) => void call.write({ nextLsn: 3n, entries: [{ lsn: 2n }], cleaned }, () => call.end());
  const { log } = await startFake(t, { readEntries, filterEntries: readEntries });
  assert.deepEqual(await collect(log.read({ strict: false })), [2n]);
  for (const options of [{ strict: true }, { backward: true }, { last: 1 }, { where: "true" }, { onCaughtUp: () => assert.fail() }]) {
    await assert.rejects(collect(log.read({ strict: false, ...options })), { reason: "INVALID", message: /upgrade the node/ });
  }
});

test("a backward read resumes with the rest of its limit, and ends at it", async (t) => {
  const requests: ReadEntriesRequest[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      requests.push(call.request);
      call.write(requests.length === 1 ? page(7n, 9n, 8n) : page(6n, 6n));
      call.emit("error", { code: grpc.status.UNAVAILABLE });
    },
  });
  const reader = log.read({ backward: true, limit: 3 });
  await reader.next();
  assert.equal(reader.position.nextLsn, 9n);
  assert.deepEqual(await collect(reader), [8n, 6n]);
  assert.deepEqual(requests.map(({ value, limit }) => [value, limit]), [[0n, 3n], [7n, 1n]]);
});

test("a read from a time keeps it until an entry has come", async (t) => {
  const times: bigint[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      times.push(call.request.timeMicros);
      call.write(times.length === 1 ? page(5n) : page(7n + BigInt(times.length), 6n + BigInt(times.length)));
      call.emit("error", { code: grpc.status.UNAVAILABLE });
    },
  });
  await collect(log.read({ from: new Date(1), follow: true, limit: 2 }));
  assert.deepEqual(times, [1000n, 1000n, 0n]);
});

test("onCaughtUp comes once, between the old entries and the new", async (t) => {
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      for (const response of [page(1n), { ...page(3n, 1n, 2n), caughtUp: true }, { ...page(4n, 3n), caughtUp: true }]) call.write(response);
      call.end();
    },
  });
  const seen: bigint[] = [];
  await collect(log.read({ last: 2, follow: true, onCaughtUp: () => seen.push(0n) }), seen);
  assert.deepEqual(seen, [1n, 2n, 0n, 3n]);
});

function prefixPage(position: string, ...lsns: bigint[]) {
  return { position, logs: [{ log: "a", logId: 1n, entries: lsns.map((lsn) => ({ lsn })) }] };
}

test("the read of a prefix resumes at its position", async (t) => {
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      const resumed = call.request.from === "p1";
      call.write(resumed ? prefixPage("p2", 3n) : prefixPage("p1", 1n, 2n));
      if (resumed) call.end();
      else call.emit("error", { code: grpc.status.UNAVAILABLE });
    },
  });
  const reader = client.readPrefix("");
  assert.deepEqual(await collect(reader), [1n, 2n, 3n]);
  assert.equal(reader.position, "p2");
});

test("a strict read of a prefix fails where an earlier release only names missed deletions", async (t) => {
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      call.write({ ...prefixPage("p1", 1n), missedDeletions: ["a"] });
      call.end();
    },
  });
  await assert.rejects(collect(client.readPrefix("")), /deletions were missed/);
  assert.deepEqual(await collect(client.readPrefix("", { strict: false })), [1n]);
});

test("the read of a prefix is linearizable and strict by default", async (t) => {
  const sent: unknown[] = [];
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      sent.push([call.request.strict, call.request.allowStale]);
      call.write({ position: "p1" });
      call.end();
    },
  });
  await collect(client.readPrefix(""));
  await collect(client.readPrefix("", { linearizable: false, strict: false }));
  assert.deepEqual(sent, [[true, false], [false, true]]);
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

test("a page of a prefix has all its entries, its position and its notices", async (t) => {
  const notices = { deletedLogs: [{ log: "b", logId: 2n }], mayHaveMissed: true, mayRepeat: ["a"] };
  const entries = [{ lsn: 1n }, { lsn: 3n, valueBytes: 1n }, { lsn: 4n }, { lsn: 6n, valueBytes: 1n }];
  const { client } = await startFake(t, {
    readPrefix(call: PrefixRead) {
      call.write({ position: "p1", caughtUp: true, logs: [{ log: "a", logId: 1n, entries }], ...notices });
      call.end();
    },
    readValue(call: grpc.ServerWritableStream<{ lsn: bigint }, unknown>) {
      if (call.request.lsn === 3n) call.write({ data: Buffer.from("v") }, () => call.end());
      else call.emit("error", nodeError(grpc.status.OUT_OF_RANGE, { reason: ErrorReason.ERROR_REASON_TRIMMED }));
    },
  });
  const pages = [];
  for await (const page of client.readPrefix("").pages()) pages.push({ ...page, entries: page.entries.map(({ lsn }) => lsn) });
  const trimmed = [{ log: "a", logId: 1n, fromLsn: 6n, toLsn: 7n }];
  assert.deepEqual(pages, [{ entries: [1n, 3n, 4n], position: "p1", caughtUp: true, trimmed, missedDeletions: [], ...notices }]);

  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const reader = client.readPrefix("");
  assert.deepEqual(await collect(reader), [1n, 3n, 4n]);
  assert.equal(reader.position, "p1");
  assert.equal(warn.mock.callCount(), 1);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /deleted with unread entries: b; .* trimmed in: a; .* too old.* twice from: a/);
});

for (const [name, code, reason] of [
  ["TrimmedError", grpc.status.OUT_OF_RANGE, ErrorReason.ERROR_REASON_TRIMMED],
  ["DataLossError", grpc.status.DATA_LOSS, ErrorReason.ERROR_REASON_DATA_LOSS],
] as const) {
  test(`the reader of a prefix goes on after a ${name}`, async (t) => {
    const { client } = await startFake(t, {
      readPrefix(call: PrefixRead) {
        if (call.request.from === "p2") call.write(prefixPage("p3", 9n), () => call.end());
        else call.emit("error", nodeError(code, { reason, resume: "p2" }));
      },
    });
    const reader = client.readPrefix("", { from: "p1" });
    await assert.rejects(collect(reader), { name, resume: "p2" });
    assert.equal(reader.position, "p2");
    assert.deepEqual(await collect(reader), [9n]);
  });
}
