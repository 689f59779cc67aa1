import assert from "node:assert/strict";
import { test } from "node:test";
import { AppendQueue } from "../src/append-queue.js";
import { encodeEntry, sizeOf } from "../src/entries.js";
import { FencedError, RefusedError } from "../src/errors.js";
import { AppendStreamRequest, StreamAppended } from "../src/generated/wpd/log/v1/entry.js";

const limit = new RefusedError("too large", "LIMIT");
const fenced = new FencedError("fenced");

/** A queue whose verdicts are recorded, in their order, as "DATA LSN" or "DATA ERROR". */
function newQueue(stopOnError = false) {
  const queue = new AppendQueue("append", stopOnError);
  const verdicts: string[] = [];
  const add = (...all: string[]) => {
    for (const data of all) {
      const entry = encodeEntry(data);
      const resolve = (lsn: bigint) => verdicts.push(`${data} ${lsn}`);
      queue.add(entry, sizeOf(entry), { observed: true, resolve, reject: (error) => verdicts.push(`${data} ${error.name}`) });
    }
  };
  /** Returns the batches that can be sent, as "SEQUENCE:DATA,DATA". */
  const send = () => {
    const sent = [];
    for (let request = queue.take(); request; request = queue.take()) {
      const { batch } = AppendStreamRequest.decode(request);
      assert.ok(batch);
      sent.push(`${batch.sequence}:${batch.entries.map((entry) => entry.data.toString()).join()}`);
    }
    return sent;
  };
  const sendSingly = (...all: string[]) => {
    for (const data of all) {
      add(data);
      assert.equal(send().length, 1);
    }
  };
  const answer = (sequence: bigint, fromLsn: bigint) => queue.acknowledge(StreamAppended.create({ sequence, fromLsn }));
  return { queue, verdicts, add, send, sendSingly, answer };
}

test("sequences count entries, and a new stream gets the same batches", () => {
  const { queue, verdicts, add, send, answer } = newQueue();
  queue.startAfter(10n);
  add("a", "b");
  assert.deepEqual(send(), ["11:a,b"]);
  add("c");
  queue.rewind();
  assert.deepEqual(send(), ["11:a,b", "13:c"]);
  answer(11n, 50n);
  answer(13n, 60n);
  assert.deepEqual(verdicts, ["a 50", "b 51", "c 60"]);
  assert.ok(queue.empty);
});

test("a request holds the longest sequence", () => {
  const { queue, add, send } = newQueue();
  queue.startAfter(2n ** 63n);
  add("a".repeat(1_000_000));
  assert.deepEqual(send(), [`${2n ** 63n + 1n}:${"a".repeat(1_000_000)}`]);
});

test("a batch has at most 1,000 entries and 256 KiB", () => {
  const { add, send } = newQueue();
  add(...Array<string>(1001).fill("a"), "b".repeat(200_000), "c".repeat(200_000));
  assert.deepEqual(send().map((batch) => batch.split(",").length), [1000, 2, 1]);
});

test("at most 64 batches are unanswered", () => {
  const { add, send, sendSingly, answer } = newQueue();
  sendSingly(...Array<string>(64).fill("a"));
  add("b");
  assert.deepEqual(send(), []);
  answer(1n, 1n);
  assert.deepEqual(send(), ["65:b"]);
});

test("after a refusal, stored batches get their LSNs first, and only the entry at fault fails", () => {
  const { queue, verdicts, add, send, sendSingly, answer } = newQueue();
  sendSingly("a");
  add("b", "bad");
  send();
  sendSingly("c");
  queue.refuseAfter(1n, limit);
  queue.rewind();
  assert.deepEqual(send(), ["1:a"]);
  answer(1n, 1n);
  assert.deepEqual(send(), ["2:b", "3:bad", "4:c"]);
  answer(2n, 2n);
  queue.refuseAfter(2n, limit);
  queue.rewind();
  assert.deepEqual(send(), ["3:c"]);
  answer(3n, 3n);
  assert.deepEqual(verdicts, ["a 1", "b 2", "bad RefusedError", "c 3"]);
  assert.ok(queue.empty);
});

test("with stopOnError, a refusal stops the queue", () => {
  const { queue, verdicts, sendSingly } = newQueue(true);
  sendSingly("bad", "a");
  assert.throws(() => queue.refuseAfter(0n, limit), { reason: "STOPPED" });
  queue.fail(limit, false);
  assert.deepEqual(verdicts, ["bad RefusedError", "a RefusedError"]);
});

test("a fence refuses only the batches of which no copy can be stored", () => {
  const { queue, verdicts, add, send, sendSingly } = newQueue();
  sendSingly("twice");
  queue.rewind();
  send();
  sendSingly("once");
  add("unsent");
  queue.fail(fenced, true);
  assert.deepEqual(verdicts, ["twice UnknownOutcomeError", "once FencedError", "unsent FencedError"]);
});

test("a stored entry is never reported as refused, or with a made-up LSN", () => {
  const { queue, verdicts, sendSingly, answer } = newQueue();
  sendSingly("forgotten", "overtaken");
  answer(1n, 0n);
  queue.noteStored(2n);
  queue.fail(fenced, true);
  assert.deepEqual(verdicts, ["forgotten UnknownOutcomeError", "overtaken UnknownOutcomeError"]);
});

test("a new producer gets only the batches of which no copy can be stored", () => {
  const { queue, verdicts, send, sendSingly } = newQueue();
  sendSingly("twice");
  queue.rewind();
  send();
  sendSingly("once");
  queue.changeProducer(0n, limit);
  queue.rewind();
  assert.deepEqual(send(), ["1:once"]);
  assert.deepEqual(verdicts, ["twice UnknownOutcomeError"]);
});

test("with stopOnError, no batch follows one whose producer was forgotten with it", () => {
  const { queue, sendSingly } = newQueue(true);
  sendSingly("a");
  queue.rewind();
  assert.throws(() => queue.changeProducer(0n, limit), { reason: "STOPPED" });
});

test("an answer out of turn is an error", () => {
  const { sendSingly, answer } = newQueue();
  sendSingly("a", "b");
  assert.throws(() => answer(2n, 2n), /out of turn/);
});
