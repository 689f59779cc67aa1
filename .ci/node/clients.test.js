// The protocol's own client and the Node.js example, against real nodes with faults.
// .ci/http runs it; WPD_BINARY is the program to test.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import fs from "node:fs"
import http from "node:http"
import net from "node:net"
import os from "node:os"
import path from "node:path"
import { test } from "node:test"
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"

const limit = { timeout: 120_000 }
const text = { "Content-Type": "text/plain" }

// run starts a process that ends with the test.
function run(t, command, args, env) {
  const child = spawn(command, args, { env: { ...process.env, ...env } })
  const p = { stdout: "", stderr: "", exit: once(child, "close").then(([code]) => code) }
  for (const name of ["stdout", "stderr"]) child[name].on("data", (data) => (p[name] += data))
  p.kill = (signal = "SIGKILL") => (child.kill(signal), p.exit)
  t.after(() => p.kill())
  return p
}

async function until(condition) {
  while (!condition()) await new Promise((resolve) => setTimeout(resolve, 10))
}

// start runs a node. Its restart keeps the data and the HTTP address.
async function start(t, files = "$(ulimit -n)") {
  const node = { dir: fs.mkdtempSync(path.join(os.tmpdir(), "wpd-")), http: "127.0.0.1:0" }
  process.on("exit", () => fs.rmSync(node.dir, { recursive: true }))
  node.restart = async () => {
    const args = ["dev", "--dir", node.dir, "--listen", "127.0.0.1:0", "--http-listen", node.http]
    const p = run(t, "sh", ["-c", `ulimit -n ${files} && exec "$@"`, "sh", process.env.WPD_BINARY, ...args])
    await Promise.race([until(() => /^ready/m.test(p.stderr) || p.ended), p.exit.then(() => (p.ended = true))])
    assert.ok(!p.ended, p.stderr)
    node.kill = p.kill
    node.grpc = p.stderr.match(/gRPC +([\d.:]+)/)[1]
    node.http = p.stderr.match(/http:\/\/([\d.:]+)/)[1]
    node.url = `http://${node.http}/v1/stream/orders`
  }
  await node.restart()
  return node
}

// runExample runs the example behind a proxy, which calls fault before it passes on the second append.
async function runExample(t, node, fault) {
  const proxy = http.createServer(async (request, response) => {
    if (request.headers["producer-seq"] === "1" && fault) {
      const happening = fault()
      fault = null
      await happening
    }
    const { method, headers } = request
    const forwarded = http.request(`http://${node.http}${request.url}`, { method, headers, agent: false }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers))
    })
    request.pipe(forwarded.on("error", () => response.destroy()))
  })
  await once(proxy.listen(0, "127.0.0.1"), "listening")
  t.after(() => proxy.close().closeAllConnections())
  return run(t, process.execPath, ["examples/node-http/follow.mjs"], { WPD_URL: `http://127.0.0.1:${proxy.address().port}` })
}

test("the example outlasts a restart of the node", limit, async (t) => {
  const node = await start(t)
  const example = await runExample(t, node, () => node.kill())
  await until(() => example.stderr.includes("retrying"))
  await node.restart()
  assert.equal(await example.exit, 0, example.stderr)
  assert.equal(example.stdout, "order 1\norder 2\norder 3\nclosed\n")
  assert.deepEqual(await (await fetch(node.url)).json(), [{ id: 1 }, { id: 2 }, { id: 3 }])
})

test("the example reports an append that failed", limit, async (t) => {
  const node = await start(t)
  const example = await runExample(t, node, () => fetch(node.url, { method: "POST", headers: { "Stream-Closed": "true" } }))
  assert.equal(await example.exit, 1)
  assert.match(example.stderr, /SequenceGapError/)
})

test("a producer that the stream does not know gets an error", limit, async (t) => {
  const { url } = await start(t)
  const create = () => DurableStream.create({ url, contentType: "text/plain" })
  const orders = await create()
  // The client repeats a refused request after few appends, and waits after many.
  const producers = await Promise.all(
    [2, 30].map(async (appends) => {
      const errors = []
      const producer = new IdempotentProducer(orders, `p${appends}`, { onError: (error) => errors.push(error) })
      const append = async () => (producer.append("x"), await producer.flush(), errors)
      for (let i = 0; i < appends; i++) assert.deepEqual(await append(), [])
      return append
    }),
  )
  await orders.delete()
  await create()
  for (const [error] of await Promise.all(producers.map((append) => append()))) {
    assert.equal(error.status, 412)
    assert.match(error.message, /does not know producer/)
  }
})

test("a reader gets an error for lost entries and for another stream's offset", limit, async (t) => {
  const node = await start(t)
  const created = await fetch(node.url, { method: "PUT", headers: text, body: "a needle" })
  await node.kill("SIGTERM")
  for (const name of fs.readdirSync(path.join(node.dir, "objects"), { recursive: true })) {
    const file = path.join(node.dir, "objects", name)
    if (fs.statSync(file).isFile()) fs.writeFileSync(file, fs.readFileSync(file, "latin1").replace("a needle", "a noodle"), "latin1")
  }
  await node.restart()
  await assert.rejects(stream({ url: node.url, live: false }), { status: 410, message: /continues at offset/ })

  await fetch(node.url, { method: "DELETE" })
  await fetch(node.url, { method: "PUT", headers: text, body: "anew" })
  const offset = created.headers.get("Stream-Next-Offset")
  await assert.rejects(stream({ url: node.url, offset }), { status: 410, message: /another stream/ })
})

test("idle connections leave files for appends and health checks", limit, async (t) => {
  const node = await start(t, 1024)
  let closed = 0
  for (const address of [node.http, node.grpc]) {
    for (let i = 0; i < 1100; i++) {
      const socket = net.connect(Number(address.split(":")[1]), "127.0.0.1")
      t.after(() => socket.destroy())
      await once(socket, "connect")
      socket.on("close", () => closed++).on("error", () => {})
      socket.resume()
      if (address === node.http) {
        // It would then stay open for a minute.
        socket.write("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await once(socket, "data", { signal: AbortSignal.timeout(30_000) })
      }
    }
  }
  assert.equal((await fetch(node.url, { method: "PUT", headers: text, body: "x" })).status, 201)
  assert.equal((await fetch(`http://${node.http}/readyz`)).status, 200)
  assert.ok(closed > 1100 - 1024, `the node closed ${closed} connections`)
})
