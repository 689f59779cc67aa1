import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { decodeEntry, encodeEntry } from "../src/entries.js";
import type { AppendIfRequest } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import type { ConfigureLogRequest } from "../src/generated/wpd/log/v1/log.js";
import type { AppendAtomicStreamRequest } from "../src/generated/wpd/log/v1/transaction.js";
import { connect } from "../src/index.js";
import { always, nodeError, startFake } from "./fake-node.js";

const broken = { code: grpc.status.UNAVAILABLE };
const busy = nodeError(grpc.status.UNAVAILABLE, { reason: ErrorReason.ERROR_REASON_UNAVAILABLE });
const fenced = nodeError(grpc.status.ABORTED, { reason: ErrorReason.ERROR_REASON_FENCED });
const otherTail = nodeError(grpc.status.FAILED_PRECONDITION, { reason: ErrorReason.ERROR_REASON_TAIL, tail: 4n });

const verdicts = [
  { name: "a refusal after a broken attempt is unknown", ends: [broken, busy, fenced], want: "UnknownOutcomeError" },
  { name: "a refusal after a busy node is a refusal", ends: [busy, fenced], want: "FencedError" },
  { name: "another tail also speaks for a broken attempt", ends: [broken, otherTail], want: "TailMismatchError" },
  { name: "a proxy's error is unknown", ends: [{ code: grpc.status.PERMISSION_DENIED }], want: "UnknownOutcomeError" },
];

for (const { name, ends, want } of verdicts) {
  test(`appendIf: ${name}`, async (t) => {
    const requests: AppendIfRequest[] = [];
    const { log } = await startFake(t, {
      appendIf(call: grpc.ServerUnaryCall<AppendIfRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
        done(ends[requests.length] ?? null);
        requests.push(call.request);
      },
    });
    await assert.rejects(log.appendIf(1n, ["a"]), { name: want });
    assert.deepEqual(requests, Array<unknown>(ends.length).fill(requests[0]));
  });
}

test("a large atomic append goes in pieces that add up to its entries", async (t) => {
  const pieces: AppendAtomicStreamRequest[] = [];
  const { client, log } = await startFake(t, {
    appendAtomicStream(call: grpc.ServerReadableStream<AppendAtomicStreamRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
      call.on("data", (piece: AppendAtomicStreamRequest) => pieces.push(piece));
      call.on("end", () => done(null, { appended: { parts: [{ fromLsn: 1n, toLsn: 4n }] } }));
    },
  });
  const expectedTail = { logId: log.id, nextLsn: 1n, incarnation: 0n };
  const large = "0123456789".repeat(100_000);
  const results = await client.appendAtomic([{ log, entries: ["a", { data: large, headers: { h: "v" } }, "z"], expectedTail }]);
  assert.equal(pieces[0]?.head?.request?.parts[0]?.ifTail, 1n);
  assert.deepEqual(results, [{ fromLsn: 1n, toLsn: 4n }]);
  assert.deepEqual([pieces[0].head.items, pieces[0].head.contentBytes], [4, 1_000_004]);
  const data = pieces.flatMap((piece) => [piece.moreData, ...piece.entries.map((entry) => entry.data)]);
  assert.equal(Buffer.concat(data).toString(), `a${large}z`);
});

test("wrong arguments are named", async (t) => {
  const { client, log } = await startFake(t, {});
  await assert.rejects(connect("127.0.0.1"), /must be HOST:PORT/);
  await assert.rejects(connect("127.0.0.1:1", { tls: { ca: "certs/ca.crt" } }), /tls.ca must be PEM text/);
  await assert.rejects(client.createLog("a", { existsOk: true } as never), /unknown field "existsOk"/);
  await assert.rejects(log.trim(5 as never), /beforeLsn must be a bigint/);
  await assert.rejects(log.tail(AbortSignal.abort() as never), /options must be an object with the fields linearizable, signal/);
  await assert.rejects(log.appendIf(1n, [{ order: 1 } as never]), /unknown field "order"/);
  await assert.rejects(log.appendIf(1n, "abc" as never), /entries must be an array/);
  await assert.rejects(log.saveSnapshot("state", undefined as never), /position must be a bigint/);
  await assert.rejects(client.appendAtomic([{ log: "orders" as never, entries: ["a"] }]), /log must be a Log/);
  const foreign = { logId: 8n, nextLsn: 1n, incarnation: 0n };
  await assert.rejects(client.appendAtomic([{ log, entries: ["a"], expectedTail: foreign }]), /expectedTail is of log 8/);
  assert.throws(() => log.read({ from: 5n, to: 4n }), /must not be below from/);
  assert.throws(() => log.read({ from: "latest" as never }), /from must be "earliest"/);
});

test("half of a surrogate pair is refused", async (t) => {
  const { client, log } = await startFake(t, {});
  const refusal = { name: "TypeError", message: /half of a surrogate pair/ };
  assert.equal(encodeEntry("😀").data.toString(), "😀");
  for (const half of "😀".split("")) {
    for (const entry of [half, { data: half }, { data: "", key: half }, { data: "", headers: { [half]: "" } }, { data: "", headers: { h: half } }]) {
      await assert.rejects(log.appendIf(1n, [entry]), refusal);
    }
    await assert.rejects(log.saveSnapshot(half, 1n), refusal);
    await assert.rejects(log.writer({ producer: half }), refusal);
    assert.throws(() => client.readPrefix(half), refusal);
  }
});

test("an unconfirmed tail is an error by default", async (t) => {
  const row = { name: "orders", id: 7n, tailLsn: 3n, tailUnconfirmed: true };
  const allowedStale: boolean[] = [];
  function answer({ request }: grpc.ServerUnaryCall<{ allowStale: boolean }, unknown>, done: grpc.sendUnaryData<unknown>) {
    allowedStale.push(request.allowStale);
    done(null, { log: row, logs: [row] });
  }
  const { client, log } = await startFake(t, { getLog: answer, listLogs: answer });
  const refusal = { name: "UnavailableError", message: /linearizable: false/ };
  await assert.rejects(log.info(), refusal);
  await assert.rejects(client.listLogs().next(), refusal);
  assert.deepEqual((await client.listLogs({ linearizable: false }).next()).value, await log.info({ linearizable: false }));
  assert.deepEqual(allowedStale.slice(1), [false, false, true, true]);
});

test("a program exits although a node never finishes the TLS handshake", { timeout: 120_000 }, async (t) => {
  // The program gives up when its stdin ends, which is once the handshake has begun.
  const program = `
    const { connect } = await import(process.argv[1]);
    const controller = new AbortController();
    process.stdin.resume().on("end", () => controller.abort());
    const options = { tls: { serverName: "node" }, timeoutMs: 120000, signal: controller.signal };
    await connect(process.argv[2], options).catch((error) => console.log(error.name));`;
  const silent = createServer((socket) => socket.once("data", () => running.child.stdin?.end()));
  await once(silent.listen(0, "127.0.0.1"), "listening");
  t.after(() => void silent.close());
  const library = new URL("../src/index.js", import.meta.url).href;
  const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const running = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, library, address], { signal: t.signal });
  assert.equal((await running).stdout, "AbortError\n");
});

test("an entry that was read can be appended again unchanged", () => {
  const binary = Buffer.from([0xff]);
  const message = encodeEntry({ data: "d", key: "", headers: [["a", "1"], [binary, "2"], ["a", "3"]] });
  const entry = decodeEntry(message);
  assert.deepEqual(entry.key, Buffer.alloc(0));
  assert.deepEqual(entry.headers.map(([name]) => name), ["a", binary, "a"]);
  assert.deepEqual(encodeEntry(entry), message);
});

test("a tombstone has one mark, also as a copy", () => {
  const message = encodeEntry({ key: "k", headers: { h: "v" }, tombstone: true });
  assert.equal(decodeEntry(message).tombstone, true);
  assert.deepEqual(encodeEntry(decodeEntry(message)), message);
  assert.equal(decodeEntry(encodeEntry({ key: "k", data: "" })).tombstone, false);
  for (const wrong of [{ data: "" }, { key: "k", data: "d" }]) assert.throws(() => encodeEntry({ ...wrong, tombstone: true }), /a key, and no data/);
});

test("configure keeps the other settings, also those of a change that came first", async (t) => {
  const sent: ConfigureLogRequest[] = [];
  const { log } = await startFake(t, {
    getLog: (_: unknown, done: grpc.sendUnaryData<unknown>) => done(null, { log: { config: { zone: `z${sent.length}`, retentionBytes: 5n } } }),
    configureLog({ request }: grpc.ServerUnaryCall<ConfigureLogRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
      sent.push(request);
      done(sent.length === 1 ? nodeError(grpc.status.ABORTED, { reason: ErrorReason.ERROR_REASON_STALE }) : null, {});
    },
  });
  await log.configure({ retentionBytes: 0 });
  assert.deepEqual([sent[1]?.config?.zone, sent[1]?.config?.retentionBytes], ["z1", 0n]);
});

test("configure takes the config of info, and refuses another value of encrypt", async (t) => {
  const configureLog = t.mock.fn(always({}));
  const { log } = await startFake(t, { hello: always({ knowsTtl: true }), getLog: always({ log: { config: { encrypt: true } } }), configureLog });
  const { config } = await log.info();
  await log.configure(config);
  await assert.rejects(log.configure({ ...config, encrypt: false }), { reason: "INVALID", message: /encrypt/ });
  assert.equal(configureLog.mock.callCount(), 1);
});
