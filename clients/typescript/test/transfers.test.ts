import assert from "node:assert/strict";
import { once } from "node:events";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import type { AppendValueRequest, WriteSnapshotRequest } from "../src/generated/wpd/log/v1/transfer.js";
import { nodeError, startFake } from "./fake-node.js";

const busy = nodeError(grpc.status.UNAVAILABLE, { reason: ErrorReason.ERROR_REASON_UNAVAILABLE });
const readBefore = { name: "TypeError", message: /pass a new one/ };

/** Starts a node that ends the first whole uploads with the failures, and stores the later ones. */
async function startNode(t: TestContext, ...failures: Partial<grpc.StatusObject>[]) {
  const stored: string[] = [];
  function writeSnapshot(call: grpc.ServerReadableStream<WriteSnapshotRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
    let text = "";
    call.on("data", ({ data, last }: WriteSnapshotRequest) => {
      text += data.toString();
      if (!last) return;
      const failure = failures.shift();
      if (!failure) stored.push(text);
      done(failure ?? null, {});
    });
  }
  return { ...(await startFake(t, { writeSnapshot })), stored };
}

function* chunks() {
  yield "abc";
  yield "def";
}

const sources = {
  "a generator": chunks,
  "a stream": () => Readable.from(chunks()),
  "a web stream": () => Readable.toWeb(Readable.from(chunks())),
};

for (const [name, create] of Object.entries(sources)) {
  test(`${name} that a failed save has read is refused`, async (t) => {
    const { log, stored } = await startNode(t, busy);
    const source = create();
    await assert.rejects(log.saveSnapshot(source, 1n), { name: "UnavailableError", message: /a new source/ });
    await assert.rejects(log.saveSnapshot(source, 1n), readBefore);
    await log.saveSnapshot(create(), 1n);
    assert.deepEqual(stored, ["abcdef"]);
  });
}

test("two saves at once do not share a source", async (t) => {
  const { log, stored } = await startNode(t);
  const source = chunks();
  await Promise.all([log.saveSnapshot(source, 1n), assert.rejects(log.saveSnapshot(source, 1n), readBefore)]);
  assert.deepEqual(stored, ["abcdef"]);
});

test("a stream that the program has read, ended or destroyed is refused", async (t) => {
  const { log, stored } = await startNode(t);
  const ended = Readable.from([]).resume();
  await once(ended, "end");
  const begun = Readable.from(chunks());
  await once(begun, "readable");
  assert.equal(begun.read(), "abc");
  for (const source of [ended, begun, Readable.from(chunks()).destroy()]) await assert.rejects(log.saveSnapshot(source, 1n), readBefore);
  assert.deepEqual(stored, []);
});

test("the wait for a source does not count towards the timeout", async (t) => {
  const { log, stored } = await startNode(t);
  t.mock.timers.enable({ apis: ["setInterval"] });
  function* slow() {
    t.mock.timers.tick(120_000);
    yield "a".repeat(1 << 20);
    t.mock.timers.tick(120_000);
    yield "b";
  }
  await log.saveSnapshot(slow(), 1n);
  t.mock.timers.reset();
  assert.deepEqual(stored.map((text) => text.length), [(1 << 20) + 1]);
});

test("an array is sent again, and can be saved twice", async (t) => {
  const { log, stored } = await startNode(t, busy);
  const source = [...chunks()];
  await log.saveSnapshot(source, 1n);
  await log.saveSnapshot(source, 2n);
  assert.deepEqual(stored, ["abcdef", "abcdef"]);
});

for (const stored of [true, false]) {
  test(`a value whose answer is lost is sent again only if it is not stored: ${String(stored)}`, async (t) => {
    const epochs: (bigint | undefined)[] = [];
    const { log } = await startFake(t, {
      openProducer(_: unknown, done: grpc.sendUnaryData<unknown>) {
        const isStored = stored && epochs.length > 0;
        done(null, { producerId: 4n, epoch: BigInt(epochs.length + 1), lastSequence: isStored ? 1n : 0n, lastLsn: 8n });
      },
      appendValue(call: grpc.ServerReadableStream<AppendValueRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
        call.once("data", ({ producer }: AppendValueRequest) => epochs.push(producer?.epoch));
        call.on("end", () => done(epochs.length === 1 ? { code: grpc.status.UNAVAILABLE } : null, { lsn: 9n }));
      },
    });
    assert.equal(await log.appendValue("value"), stored ? 8n : 9n);
    assert.deepEqual(epochs, stored ? [1n] : [1n, 2n]);
  });
}
