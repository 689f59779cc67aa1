import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { Attempts } from "../src/attempts.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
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
