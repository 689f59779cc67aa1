import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import type { AppendStreamRequest, StreamBatch } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import type { DeleteProducerRequest } from "../src/generated/wpd/log/v1/log.js";
import { type ConnectOptions, UnavailableError, UnknownOutcomeError } from "../src/index.js";
import { always, nodeError, startFake } from "./fake-node.js";

type Stream = grpc.ServerDuplexStream<AppendStreamRequest, unknown>;

/** Starts a node that opens every stream, and leaves the batches to the test. */
async function startNode(t: TestContext, options?: ConnectOptions) {
  const events = new EventEmitter();
  const producers: string[] = [];
  function appendStream(stream: Stream) {
    stream.on("data", ({ open, batch }: AppendStreamRequest) => {
      if (batch) events.emit("batch", batch, stream);
      if (!open) return;
      producers.push(open.producer);
      stream.write({ opened: { resume: "r" } });
    });
  }
  async function nextBatch() {
    const [batch, stream] = (await once(events, "batch")) as [StreamBatch, Stream];
    return { batch, stream, answer: (fromLsn: bigint) => stream.write({ appended: { sequence: batch.sequence, fromLsn } }) };
  }
  return { ...(await startFake(t, { appendStream }, options)), producers, nextBatch };
}

test("append copies the caller's bytes", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const writer = await log.writer();
  const data = Buffer.from("before");
  const receipt = writer.append(data);
  data.fill(0);
  const { batch, answer } = await nextBatch();
  answer(5n);
  assert.equal(batch.entries[0]?.data.toString(), "before");
  assert.equal(await receipt, 5n);
});

test("a full buffer refuses appends, and ready waits for room", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const writer = await log.writer({ maxBufferBytes: 1000 });
  void writer.append("a".repeat(1000));
  const arriving = nextBatch();
  await assert.rejects(writer.append("b"), { reason: "BUFFER_FULL" });
  const events: string[] = [];
  const ready = writer.ready().then(() => events.push("ready"));
  const { answer } = await arriving;
  events.push("answer");
  answer(1n);
  await ready;
  assert.deepEqual(events, ["answer", "ready"]);
});

test("a signal ends the wait for an append, and does not withdraw it", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const writer = await log.writer();
  const controller = new AbortController();
  const receipt = writer.append("a", { signal: controller.signal });
  const { answer } = await nextBatch();
  controller.abort();
  await assert.rejects(receipt, UnknownOutcomeError);
  answer(1n);
  await writer.flush();
  await assert.rejects(writer.append("b", { signal: controller.signal }), { name: "AbortError" });
});

test("close reports only the failures that the program has not seen", async (t) => {
  const { log } = await startNode(t);
  const tooLarge = Buffer.alloc(1 << 20);
  const careful = await log.writer();
  await assert.rejects(careful.append(tooLarge), RangeError);
  await careful.close();
  await careful.waitClosed();

  const careless = await log.writer();
  void careless.append(tooLarge);
  await assert.rejects(careless.close(), RangeError);
  await assert.rejects(careless.append("a"), { reason: "CLOSED" });
});

test("a program that ends without close reports the failures that it has not seen", async (t) => {
  const { address, nextBatch } = await startNode(t);
  const program = `
    const { connect } = await import(process.argv[1]);
    const log = await (await connect(process.argv[2])).openLog("orders");
    const writer = await log.writer();
    void writer.append("flushed".repeat(1 << 20));
    await writer.flush().catch(() => {});
    void writer.append("a");
    void writer.append("b");
    const seenLate = writer.append("c");
    await writer.waitClosed().catch(() => seenLate).catch(() => {});`;
  const library = new URL("../src/index.js", import.meta.url).href;
  const running = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, library, address], { signal: t.signal });
  const { stream } = await nextBatch();
  stream.emit("error", nodeError(grpc.status.ABORTED, { reason: ErrorReason.ERROR_REASON_FENCED, lastSequence: 0n }));
  await assert.rejects(running, { code: 1, stderr: /^wpd: 2 of a writer's appends failed.*FencedError: append to log orders.*\n$/ });
});

test("process.exit reports the appends that it drops", async (t) => {
  const { address } = await startNode(t);
  const program = `
    const { connect } = await import(process.argv[1]);
    const writer = await (await (await connect(process.argv[2])).openLog("orders")).writer();
    void writer.append("a");
    process.exit(0);`;
  const library = new URL("../src/index.js", import.meta.url).href;
  const running = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, library, address], { signal: t.signal });
  await assert.rejects(running, { code: 1, stderr: /before 1 of a writer's appends were confirmed/ });
});

test("a named writer stops at an entry that is not sent", async (t) => {
  const { log } = await startNode(t);
  const writer = await log.writer({ producer: "import" });
  await assert.rejects(writer.append("\ud83d"), TypeError);
  await assert.rejects(writer.append("later"), { reason: "STOPPED" });
});

test("close with a signal leaves unanswered appends unknown", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const writer = await log.writer();
  void writer.append("a");
  await nextBatch();
  await assert.rejects(writer.close({ signal: AbortSignal.abort() }), UnknownOutcomeError);
});

test("a writer gives up on a node that answers no batch", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const writer = await log.writer();
  t.mock.timers.enable({ apis: ["setInterval"] });
  const receipt = writer.append("a");
  await nextBatch();
  t.mock.timers.tick(60_000);
  t.mock.timers.reset();
  await assert.rejects(receipt, UnknownOutcomeError);
  await assert.rejects(writer.waitClosed(), UnavailableError);
  await assert.rejects(writer.ready(), UnavailableError);
});

test("a writer without a name goes on under a new one if its own is deleted", async (t) => {
  const { log, producers, nextBatch } = await startNode(t);
  const receipt = (await log.writer()).append("a");
  const { stream } = await nextBatch();
  stream.emit("error", nodeError(grpc.status.FAILED_PRECONDITION, { reason: ErrorReason.ERROR_REASON_UNKNOWN_PRODUCER, lastSequence: 0n }));
  (await nextBatch()).answer(9n);
  assert.equal(await receipt, 9n);
  assert.equal(new Set(producers).size, 2);
});

test("a log without room for a name loses only abandoned temporary names", async (t) => {
  const deleted: string[] = [];
  const producers = [
    { name: "wpd-temp-1000-abandoned" },
    { name: "wpd-temp-1000-busy", timeMicros: BigInt(Date.now()) * 1000n },
    { name: `wpd-temp-${Date.now()}-new` },
    { name: "yours" },
  ];
  const { log } = await startFake(t, {
    listProducers: always({ producers }),
    deleteProducer(call: grpc.ServerUnaryCall<DeleteProducerRequest, unknown>, done: grpc.sendUnaryData<unknown>) {
      deleted.push(call.request.name);
      done(null, {});
    },
    appendStream(stream: Stream) {
      if (deleted.length > 0) stream.write({ opened: { resume: "r" } });
      else stream.emit("error", nodeError(grpc.status.RESOURCE_EXHAUSTED, { reason: ErrorReason.ERROR_REASON_LIMIT }));
    },
  });
  await log.writer();
  assert.deepEqual(deleted, ["wpd-temp-1000-abandoned"]);
});
