// Compares the library with bare stubs on a local node, with entries of 1 KiB, and measures its memory.
//
//   npm run bench -- WPD [PAIRS [ENTRIES]]
//
// Each ratio is the median over pairs of runs, whose order alternates. A first pair warms up, and does not count.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Entry } from "../src/generated/wpd/log/v1/entry.js";
import { connect, type Log, type Writer } from "../src/index.js";
import { Bare } from "./bare.js";

const entryBytes = 1024;
const batchEntries = 250;
const singleAppends = 200;

const [program, pairsText = "9", entriesText = "200000"] = process.argv.slice(2);
const pairs = Number(pairsText);
const entries = Number(entriesText);
const valid = Number.isInteger(pairs) && pairs > 0 && entries > 0 && entries % batchEntries === 0;
if (!program || !valid) {
  console.error(`usage: npm run bench -- WPD [PAIRS [ENTRIES]], where ENTRIES is a multiple of ${batchEntries}`);
  process.exit(2);
}

const payloads = Array.from({ length: batchEntries }, () => randomBytes(entryBytes));
const batch = payloads.map((data) => Entry.create({ data }));

const flags = ["--listen", "127.0.0.1:0", "--http-listen", "none", "--kafka-listen", "none"];
const node = spawn(resolve(process.env.INIT_CWD ?? ".", program), ["dev", ...flags], { stdio: ["ignore", "ignore", "pipe"] });
process.on("exit", () => {
  node.kill("SIGCONT");
  node.kill();
});
const address = await addressOfNode();
const client = await connect(address);
const bare = new Bare(address);

async function addressOfNode(): Promise<string> {
  let output = "";
  for await (const line of createInterface({ input: node.stderr })) {
    output += `${line}\n`;
    if (/^ready\b/.test(line)) break;
  }
  node.stderr.pipe(process.stderr);
  const [found] = /127\.0\.0\.1:\d+/.exec(output) ?? [];
  if (!found) throw new Error(`the node has printed no address:\n${output}`);
  return found;
}

function median(values: number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN;
}

async function milliseconds(run: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await run();
  return performance.now() - began;
}

async function entriesPerSecond(run: () => Promise<unknown>): Promise<number> {
  return (1000 * entries) / (await milliseconds(run));
}

async function medianLatency(append: () => Promise<unknown>): Promise<number> {
  const times = [];
  for (let i = 0; i < singleAppends; i++) times.push(await milliseconds(append));
  return median(times);
}

async function onNewLog<T>(run: (log: Log) => Promise<T>): Promise<T> {
  const log = await client.createLog(`bench/${randomUUID()}`);
  const result = await run(log);
  await client.deleteLog(log.name);
  return result;
}

async function compare(title: string, unit: string, library: () => Promise<number>, stubs: () => Promise<number>): Promise<void> {
  const results = [];
  for (let pair = 0; pair <= pairs; pair++) {
    const result = pair % 2 === 0 ? { ours: await library(), theirs: await stubs() } : { theirs: await stubs(), ours: await library() };
    if (pair > 0) results.push(result);
  }
  const ratios = results.map(({ ours, theirs }) => ours / theirs);
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  const ours = median(results.map((result) => result.ours)).toFixed(2);
  const theirs = median(results.map((result) => result.theirs)).toFixed(2);
  console.log(`${title}: ${median(ratios).toFixed(2)} (${range}); library ${ours}, stubs ${theirs} ${unit}`);
}

async function flood(writer: Writer, count: number, signal?: AbortSignal): Promise<void> {
  for (let i = 0; i < count; i++) {
    await writer.ready({ signal });
    void writer.append(payloads[i % batchEntries] as Buffer);
  }
  await writer.flush();
}

async function replay(log: Log): Promise<number> {
  let bytes = 0;
  for await (const { data } of log.read({ linearizable: true })) bytes += data.length;
  return bytes;
}

/** Returns the MiB of live objects and buffers. Buffers are freed a moment after a collection. */
async function liveMiB(): Promise<number> {
  assert.ok(gc, "node needs the flag --expose-gc");
  gc();
  await sleep(100);
  gc();
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / 2 ** 20;
}

async function printGrowth(title: string, start: () => Promise<unknown>): Promise<void> {
  const before = await liveMiB();
  await start();
  const growth = [];
  for (const pauseMs of [2000, 8000]) {
    await sleep(pauseMs);
    growth.push(((await liveMiB()) - before).toFixed(1));
  }
  console.log(`${title}: ${growth.join(" and ")} MiB more after 2 and 10 s`);
}

/** Returns a measurement of a new writer on a new log. */
function withWriter(measure: (writer: Writer) => Promise<number>): () => Promise<number> {
  return () =>
    onNewLog(async (log) => {
      await using writer = await log.writer();
      return await measure(writer);
    });
}

/** The same for a bare stream. */
function withStream(measure: (append: Awaited<ReturnType<Bare["open"]>>) => Promise<number>): () => Promise<number> {
  return () => onNewLog(async (log) => measure(await bare.open(log.id)));
}

console.log(`library ÷ bare stubs, median of ${pairs} pairs (lowest to highest)`);
await compare(
  "pipelined appends",
  "entries/s",
  withWriter((writer) => entriesPerSecond(() => flood(writer, entries))),
  withStream((append) => entriesPerSecond(() => append(batch, entries / batchEntries))),
);
await compare(
  "one append at a time, p50",
  "ms",
  withWriter((writer) => medianLatency(() => writer.append(payloads[0] as Buffer))),
  withStream((append) => medianLatency(() => append(batch.slice(0, 1), 1))),
);

await onNewLog(async (log) => {
  await using writer = await log.writer();
  await flood(writer, entries);
  const whole = async (bytes: Promise<number>) => assert.equal(await bytes, entries * entryBytes);
  await compare(
    "replay",
    "entries/s",
    () => entriesPerSecond(() => whole(replay(log))),
    () => entriesPerSecond(() => whole(bare.replay(log.id))),
  );

  const reader = log.read();
  await printGrowth(`a reader that stops after 1 of ${entries} entries`, () => reader.next());
  await reader.close();

  const stop = new AbortController();
  let flooding = Promise.resolve();
  await printGrowth("a writer with endless input at a frozen node", () => {
    node.kill("SIGSTOP");
    flooding = assert.rejects(flood(writer, Infinity, stop.signal), { name: "AbortError" });
    return Promise.resolve();
  });
  stop.abort();
  await flooding;
  node.kill("SIGCONT");
});

await client.close();
bare.close();
node.kill();
await once(node, "exit");
