import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test, type TestContext } from "node:test";
import type * as grpc from "@grpc/grpc-js";
import { type AnswerRequest, type DeliveryAnswer, Outcome, type PullRequest } from "../src/generated/wpd/log/v1/subscription.js";
import { type ConnectOptions, RetryAfter, UnknownOutcomeError, type WorkOptions } from "../src/index.js";
import { startFake } from "./fake-node.js";

type Done = grpc.sendUnaryData<unknown>;

const delivery = (receipt: string, ...lsns: bigint[]) => ({ receipt, log: "orders", attempt: 1, entries: lsns.map((lsn) => ({ lsn })) });

/** Starts a node that has the deliveries for the first Pull, and leaves later ones waiting. `isLate` returns undefined for no response. */
async function startNode(t: TestContext, deliveries: object[], isLate: () => boolean | undefined = () => false, options?: ConnectOptions) {
  const answers: DeliveryAnswer[] = [];
  const events = new EventEmitter();
  const handlers = {
    pull({ request }: grpc.ServerUnaryCall<PullRequest, unknown>, done: Done) {
      if (request.subscription?.id === 0n) done(null, { id: 5n, deliveries });
    },
    answer({ request }: grpc.ServerUnaryCall<AnswerRequest, unknown>, done: Done) {
      answers.push(...request.answers);
      events.emit("answer");
      const late = isLate();
      if (late !== undefined) done(null, { late: late ? [...request.answers.keys()] : [] });
    },
  };
  const { client } = await startFake(t, handlers, options);
  async function answerTo(receipt: string, outcome: Outcome): Promise<DeliveryAnswer> {
    while (true) {
      const found = answers.find((answer) => answer.receipt === receipt && answer.outcome === outcome);
      if (found) return found;
      await once(events, "answer");
    }
  }
  return { client, answers, answerTo };
}

test("a lost lease aborts its handler, and drops the rest of its run", async (t) => {
  const { client, answerTo } = await startNode(t, [delivery("a", 1n, 2n, 3n)], () => true);
  const handled: bigint[] = [];
  const working = client.work("s", { log: "orders", leaseMs: 1000 }, async ({ lsn }, { signal }) => {
    handled.push(lsn);
    await once(signal, "abort");
  });
  await answerTo("a", Outcome.OUTCOME_RELEASE);
  await client.close();
  await working;
  assert.deepEqual(handled, [1n]);
});

test("entries behind a slow handler are given back", async (t) => {
  const { client, answerTo } = await startNode(t, [delivery("a", 1n, 2n), delivery("b", 3n)]);
  const working = client.work("s", { log: "orders" }, () => answerTo("b", Outcome.OUTCOME_RELEASE).then(() => new Promise((resolve) => setTimeout(resolve, 50))));
  assert.equal((await answerTo("a", Outcome.OUTCOME_RELEASE)).nextLsn, 2n);
  await client.close();
  await working;
});

test("closing the client waits for the handler and its answer", async (t) => {
  const { client, answers } = await startNode(t, [delivery("a", 1n)]);
  const closed = Promise.withResolvers<undefined>();
  const working = client.work("s", { log: "orders" }, async () => {
    closed.resolve(client.close().then(() => undefined));
    await client.openLog("orders");
    throw new RetryAfter(0, "é".repeat(200));
  });
  await closed.promise;
  const error = `RetryAfter: ${"é".repeat(122)}`;
  assert.deepEqual(answers, [{ receipt: "a", outcome: Outcome.OUTCOME_RETRY, nextLsn: 1n, delayMicros: 1n, error }]);
  await working;
});

test("a shutdown gives nothing back while its last Pull could get it again", async (t) => {
  const lastPull = Promise.withResolvers<{ cancelled: boolean }>();
  const received: { receipt: string; isPulling: boolean }[] = [];
  const { client } = await startFake(t, {
    pull(call: grpc.ServerUnaryCall<PullRequest, unknown>, done: Done) {
      if (call.request.subscription?.id === 0n) done(null, { id: 5n, deliveries: [delivery("a", 1n, 2n)] });
      else lastPull.resolve(call);
    },
    answer({ request }: grpc.ServerUnaryCall<AnswerRequest, unknown>, done: Done) {
      void lastPull.promise.then(({ cancelled }) => {
        received.push(...request.answers.map(({ receipt }) => ({ receipt, isPulling: !cancelled })));
        done(null, {});
      });
    },
  });
  const stop = new AbortController();
  await client.work("s", { log: "orders", concurrency: 2, signal: stop.signal }, () => lastPull.promise.then(() => stop.abort()));
  assert.deepEqual(received, [{ receipt: "a", isPulling: false }]);
});

test("a shutdown reports answers that no node has confirmed", async (t) => {
  const { client } = await startNode(t, [delivery("a", 1n)], () => undefined, { timeoutMs: 2000 });
  const stop = new AbortController();
  await assert.rejects(
    client.work("s", { log: "orders", signal: stop.signal }, () => stop.abort()),
    UnknownOutcomeError,
  );
});

test("wrong options of a worker are refused", async (t) => {
  const { client } = await startNode(t, []);
  const log = "orders";
  const wrong: object[] = [{}, { log, prefix: "o" }, { prefix: "" }, { log, order: "fifo" }, { log, maxAttempts: 3 }, { log, leaseMs: 30 }, { log, concurrency: 0 }];
  for (const options of wrong) await assert.rejects(client.work("s", options satisfies WorkOptions, () => undefined), /^(Type|Range)Error/);
  assert.throws(() => new RetryAfter(NaN), RangeError);
});
