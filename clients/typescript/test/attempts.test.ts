import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { Attempts } from "../src/attempts.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import type { Client, Log } from "../src/index.js";
import { Nodes } from "../src/nodes.js";
import { nodeError, startFake } from "./fake-node.js";

type Read = grpc.ServerWritableStream<unknown, unknown>;

/** Starts a timeout of one second. `tick` runs its next tick after so much time, as a blocked event loop would. */
function startTimeout(t: TestContext) {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  t.mock.timers.enable({ apis: ["setInterval"] });
  const attempts = new Attempts(new Nodes("127.0.0.1:1", { timeoutMs: 1000 }), "test", undefined); // it never connects
  attempts.startTimer();
  function tick(elapsedMs: number) {
    now += elapsedMs;
    t.mock.timers.tick(100);
  }
  return { signal: attempts.signal, tick };
}

test("a late timer leaves time to read the answer, but not for ever", (t) => {
  const { signal, tick } = startTimeout(t);
  for (let i = 0; i < 10; i++) tick(5000);
  assert.equal(signal.aborted, false);
  tick(5000);
  assert.match(String(signal.reason), /no progress for 1000 ms/);
});

test("a blocked event loop uses up only a tenth of the timeout", (t) => {
  const { signal, tick } = startTimeout(t);
  tick(5000);
  for (let i = 0; i < 8; i++) tick(100);
  assert.equal(signal.aborted, false);
  tick(100);
  assert.equal(signal.aborted, true);
});

test("a connection carries at most 256 followers, and their places are used again", async (t) => {
  const peers: string[] = [];
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      peers.push(call.getPeer());
      call.write({ nextLsn: 2n, entries: [{ lsn: 1n }] });
    },
  });
  for (let round = 0; round < 2; round++) {
    const readers = Array.from({ length: 300 }, () => log.read({ follow: true }));
    await Promise.all(readers.map((reader) => reader.next()));
    await Promise.all(readers.map((reader) => reader.close()));
  }
  const counts = [...new Set(peers)].map((peer) => peers.filter((other) => other === peer).length);
  assert.deepEqual(counts.sort((a, b) => a - b), [2 * 44, 2 * 256]);
});

test("a follower that no node serves warns with the node's reason", async (t) => {
  const warned = Promise.withResolvers<string>();
  t.mock.method(process, "emitWarning", warned.resolve);
  const full = nodeError(grpc.status.UNAVAILABLE, { reason: ErrorReason.ERROR_REASON_UNAVAILABLE, message: "calls_max is reached" });
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const { log } = await startFake(t, {
    readEntries(call: Read) {
      now += 6000;
      call.emit("error", full);
    },
  });
  const reader = log.read({ follow: true });
  const waiting = reader.next();
  assert.match(await warned.promise, /read log orders: .*calls_max is reached/);
  await reader.close();
  assert.equal((await waiting).done, true);
});

test("a slow consumer does not use up the timeout of a read that has resumed", async (t) => {
  let calls = 0;
  const secondCall = Promise.withResolvers<Read>();
  const page = (lsn: bigint) => ({ position: `p${lsn}`, logs: [{ log: "a", logId: 1n, entries: [{ lsn }] }] });
  const { client } = await startFake(t, {
    readPrefix(call: Read) {
      calls++;
      if (calls === 1) call.emit("error", { code: grpc.status.UNAVAILABLE });
      else secondCall.resolve(call);
    },
  });
  t.mock.timers.enable({ apis: ["setInterval"] });
  const reader = client.readPrefix("");
  const first = reader.next();
  const call = await secondCall.promise;
  call.write(page(1n));
  assert.equal((await first).value?.lsn, 1n);
  t.mock.timers.tick(120_000);
  t.mock.timers.reset();
  call.write(page(2n));
  assert.equal((await reader.next()).value?.lsn, 2n);
});

const data = Buffer.from("d");
const stalls: { name: string; handler: string; sent: object[]; run: (log: Log, client: Client) => Promise<unknown> }[] = [
  { name: "a read, at its start", handler: "readEntries", sent: [], run: (log) => Array.fromAsync(log.read()) },
  { name: "a read", handler: "readEntries", sent: [{ nextLsn: 2n, entries: [{ lsn: 1n }] }], run: (log) => Array.fromAsync(log.read()) },
  { name: "a prefix", handler: "readPrefix", sent: [{ position: "p" }, { position: "q" }], run: (_, client) => Array.fromAsync(client.readPrefix("")) },
  { name: "a value", handler: "readValue", sent: [{ data }], run: (log) => log.read({ follow: true }).next() },
  { name: "a snapshot", handler: "readSnapshot", sent: [{ snapshot: {} }, { data }], run: async (log) => buffer((await log.readSnapshot()).data ?? assert.fail()) },
];

for (const { name, handler, sent, run } of stalls) {
  test(`the timeout ends a call at a node that answers only pings: ${name}`, { timeout: 30_000 }, async (t) => {
    const clock = setInterval(() => stalled && t.mock.timers.tick(6000), 5);
    t.after(() => clearInterval(clock));
    let stalled = false;
    const { log, client } = await startFake(t, {
      readEntries: (call: Read) => void call.write({ nextLsn: 2n, entries: [{ lsn: 1n, valueBytes: 2n }] }),
      [handler](call: Read) {
        for (const response of sent) call.write(response);
        stalled = true;
      },
    });
    t.mock.timers.enable({ apis: ["setInterval"] });
    await assert.rejects(run(log, client), { name: "UnavailableError", message: /no progress for 60000 ms/ });
    t.mock.timers.reset();
  });
}

test("the timeout does not run while the program handles a page without entries", async (t) => {
  const called = Promise.withResolvers<Read>();
  const { client } = await startFake(t, { readPrefix: called.resolve });
  t.mock.timers.enable({ apis: ["setInterval"] });
  const pages = client.readPrefix("").pages();
  const first = pages.next();
  const call = await called.promise;
  call.write({ position: "p1" });
  await first;
  t.mock.timers.tick(120_000);
  t.mock.timers.reset();
  call.write({ position: "p2" });
  assert.equal((await pages.next()).value?.position, "p2");
});

test("a linearizable read waits for as long as its node answers other calls", { timeout: 30_000 }, async (t) => {
  let answers = 0;
  function hello(_: unknown, done: grpc.sendUnaryData<unknown>) {
    if (answers === 15) return; // ten to a timeout
    answers++;
    done(null, {});
  }
  const { log } = await startFake(t, { hello, readEntries: () => undefined }, { timeoutMs: 1500 });
  await assert.rejects(log.read({ linearizable: true }).next(), { name: "UnavailableError", message: /does not answer/ });
  assert.equal(answers, 15);
});
