import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import type { AppendStreamRequest, StreamBatch, StreamOpen } from "../src/generated/wpd/log/v1/entry.js";
import { ErrorReason } from "../src/generated/wpd/log/v1/error.js";
import { UnavailableError, UnknownOutcomeError } from "../src/index.js";
import { always, nodeError, startFake } from "./fake-node.js";

type Stream = grpc.ServerDuplexStream<AppendStreamRequest, unknown>;

/** Starts a node that opens every stream, and leaves the batches to the test. */
async function startNode(t: TestContext, handlers?: grpc.UntypedServiceImplementation) {
  const events = new EventEmitter();
  const opens: StreamOpen[] = [];
  function appendStream(stream: Stream) {
    stream.on("data", ({ open, batch, finish }: AppendStreamRequest) => {
      if (finish) events.emit("finish");
      if (batch) events.emit("batch", batch, stream);
      if (!open) return;
      opens.push(open);
      stream.write({ opened: { resume: "r" } });
    });
    stream.on("end", () => stream.end());
  }
  async function nextBatch() {
    const [batch, stream] = (await once(events, "batch")) as [StreamBatch, Stream];
    return { batch, stream, answer: (fromLsn: bigint) => stream.write({ appended: { sequence: batch.sequence, fromLsn } }) };
  }
  return { ...(await startFake(t, { appendStream, ...handlers })), events, opens, nextBatch };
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

test("a writer without a name goes on with a new producer if the log has forgotten its own", async (t) => {
  const { log, opens, nextBatch } = await startNode(t);
  const receipt = (await log.writer()).append("a");
  const { stream } = await nextBatch();
  const forgotten = { reason: ErrorReason.ERROR_REASON_UNKNOWN_PRODUCER, lastSequence: 0n, resume: "new" };
  stream.emit("error", nodeError(grpc.status.FAILED_PRECONDITION, forgotten));
  (await nextBatch()).answer(9n);
  assert.equal(await receipt, 9n);
  assert.deepEqual(opens.map(({ producer, resume }) => [producer, resume]), [["", ""], ["", "new"]]);
});

test("the appends of a log's handles share a writer, which is given back when it is idle", async (t) => {
  const { client, log, events, opens, nextBatch } = await startNode(t);
  const other = await client.openLog("orders");
  const appends = Promise.all([log.append("a"), other.append("b")]);
  (await nextBatch()).answer(5n);
  assert.deepEqual(await appends, [5n, 6n]);
  assert.equal(opens.length, 1);
  await once(events, "finish");

  const last = log.append("c");
  const closing = client.close();
  await assert.rejects(log.append("d"), { reason: "CLOSED" });
  (await nextBatch()).answer(7n);
  assert.equal(await last, 7n);
  await closing;
});

test("an append after a failed one gets a new writer", async (t) => {
  const { log, nextBatch } = await startNode(t);
  const fenced = log.append("a");
  (await nextBatch()).stream.emit("error", nodeError(grpc.status.ABORTED, { reason: ErrorReason.ERROR_REASON_FENCED, lastSequence: 0n }));
  await assert.rejects(fenced, { name: "FencedError" });
  const next = log.append("b");
  (await nextBatch()).answer(1n);
  assert.equal(await next, 1n);
});

test("a program that has appended to a log ends without close", async (t) => {
  const { address, nextBatch } = await startNode(t);
  const program = `
    const { connect } = await import(process.argv[1]);
    console.log(await (await (await connect(process.argv[2])).openLog("orders")).append("a"));`;
  const library = new URL("../src/index.js", import.meta.url).href;
  const running = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, library, address], { signal: t.signal });
  (await nextBatch()).answer(5n);
  assert.equal((await running).stdout, "5n\n");
});

test("confirm asks again until the node has decided", async (t) => {
  const answers = [{ reason: ErrorReason.ERROR_REASON_UNAVAILABLE }, { reason: ErrorReason.ERROR_REASON_FENCED }];
  const checkFences = (_: unknown, done: grpc.sendUnaryData<unknown>) => done(null, { failures: [{ error: answers.shift() }] });
  const { log } = await startNode(t, { checkFences });
  await assert.rejects((await log.writer({ term: 1n })).confirm(), { name: "FencedError" });
});

test("a node of 0.8.0 is named as the cause", async (t) => {
  const refusal = nodeError(grpc.status.INVALID_ARGUMENT, { reason: ErrorReason.ERROR_REASON_INVALID, message: "a stream needs the name of its producer" });
  const { client, log } = await startFake(t, { appendStream: (stream: Stream) => void stream.emit("error", refusal), createLog: always({ log: {} }) });
  await assert.rejects(log.append("a"), { reason: "INVALID", message: /upgrade the node/ });
  await assert.rejects(client.createLog("a", { ttlMs: 1000 }), { reason: "INVALID", message: /lacks ttlMs/ });
});
