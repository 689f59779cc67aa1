// What differs between the places where a program runs: proxies, names, threads and signals.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import dns from "node:dns/promises";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import type * as grpc from "@grpc/grpc-js";
import type { AppendStreamRequest } from "../src/generated/wpd/log/v1/entry.js";
import { connect } from "../src/index.js";
import { always, listen, startFake } from "./fake-node.js";

type Stream = grpc.ServerDuplexStream<AppendStreamRequest, unknown>;

const library = new URL("../src/index.js", import.meta.url).href;

/** Returns a handler that stores each batch at its sequence, once `stored` has resolved. */
function appendStream(stored: () => Promise<unknown> = () => Promise.resolve()) {
  return (stream: Stream) => {
    stream.on("data", ({ batch }: AppendStreamRequest) => {
      if (batch) void stored().then(() => stream.write({ appended: { sequence: batch.sequence, fromLsn: batch.sequence } }));
      else stream.write({ opened: { resume: "r" } });
    });
    stream.on("end", () => stream.end());
  };
}

for (const variable of ["https_proxy", "http_proxy", "grpc_proxy"]) {
  test(`${variable} is ignored, as by the command`, async (t) => {
    let connections = 0;
    const proxy = createServer((socket) => {
      connections++;
      socket.destroy();
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => void proxy.close());
    t.mock.property(process, "env", { [variable]: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
    await startFake(t, {}, { token: "secret" });
    assert.equal(connections, 0);
  });
}

test("a node that returns at another address is found by its name", { skip: process.platform !== "linux" }, async (t) => {
  let host = "127.0.0.1";
  t.mock.method(dns, "lookup", () => Promise.resolve([{ address: host, family: 4 }]));
  const resolveTxt = t.mock.method(dns, "resolveTxt", () => Promise.resolve([]));
  const first = await listen(t, {});
  await using client = await connect(`node.test:${first.port}`, { timeoutMs: 20_000 }); // by itself, grpc-js resolves every 30 s
  const log = await client.openLog("orders");

  host = "127.0.0.2";
  await listen(t, { getTail: always({ tailLsn: 5n }) }, `${host}:${first.port}`);
  first.server.forceShutdown();
  assert.equal(await log.tail(), 5n);
  assert.equal(resolveTxt.mock.callCount(), 0, "a TXT record could change the channel's settings");
});

test("the library calls no global timer, which a test framework may replace", async (t) => {
  const { client, log } = await startFake(t, { appendStream: appendStream() });
  const names = ["setImmediate", "setInterval", "setTimeout"] as const;
  const replaced = names.map((name) => t.mock.method(globalThis, name));
  assert.equal(await log.append("a"), 1n);
  await client.close();
  const callers = replaced.flatMap(({ mock }) => mock.calls.map(({ stack }) => stack.stack ?? ""));
  assert.deepEqual(callers.filter((stack) => stack.split("\n")[2]?.includes(new URL(".", library).href)), []);
});

test("a worker thread appends and ends, beside one that is terminated", async (t) => {
  const { address } = await startFake(t, { appendStream: appendStream() });
  const program = `
    const { parentPort, workerData } = require("node:worker_threads");
    import(workerData.library).then(async ({ connect }) => {
      const client = await connect(workerData.address);
      const writer = await (await client.openLog("orders")).writer();
      parentPort.postMessage(await writer.append("a"));
      parentPort.once("message", () => client.close());
    });`;
  const start = () => new Worker(program, { eval: true, workerData: { library, address } });
  const orderly = start();
  const terminated = start();
  assert.deepEqual(await Promise.all([once(orderly, "message"), once(terminated, "message")]), [[1n], [1n]]);
  await terminated.terminate();
  orderly.postMessage("close");
  assert.deepEqual(await once(orderly, "exit"), [0]);
});

test("a handler of SIGTERM that closes the client gets the last answers, and the program ends", async (t) => {
  async function afterSignal() {
    running.child.kill("SIGTERM");
    await once(running.child.stdout ?? assert.fail(), "data");
  }
  const { address } = await startFake(t, { appendStream: appendStream(afterSignal), readEntries: () => undefined });
  const program = `
    const { connect } = await import(process.argv[1]);
    const client = await connect(process.argv[2]);
    const log = await client.openLog("orders");
    process.once("SIGTERM", () => client.close(console.log("closing")));
    const writer = await log.writer();
    writer.append("a").then(console.log);
    await log.read({ follow: true }).next().catch((error) => console.log(error.reason));`;
  const running = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, library, address], { signal: t.signal });
  assert.equal((await running).stdout, "closing\n1n\nCLOSED\n");
});
