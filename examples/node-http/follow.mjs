// Appends exactly once and follows a stream, with the protocol's own client.
// Start a server with "wpd dev", then: npm install @durable-streams/client && node follow.mjs
import { setTimeout as sleep } from "node:timers/promises"
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"

const url = `${process.env.WPD_URL ?? "http://127.0.0.1:7073"}/v1/stream/orders`
const orders = await DurableStream.create({ url, contentType: "application/json" })

async function follow() {
  const response = await stream({ url, offset: "-1", live: true })
  for await (const order of response.jsonStream()) console.log("order", order.id)
  console.log("closed")
}

// IdempotentProducer sends each request only once. Its headers make it safe to repeat one.
async function fetchWithRetries(...request) {
  for (let attempt = 1; ; attempt++) {
    try {
      const response = await fetch(...request)
      if (response.status < 500 && response.status !== 429) return response
      throw new Error(`status ${response.status}: ${await response.text()}`)
    } catch (error) {
      if (attempt === 60) throw error
      console.error("retrying:", error.message)
      await sleep(1000)
    }
  }
}

async function produce() {
  let failure
  const producer = new IdempotentProducer(orders, "checkout", {
    epoch: Date.now(), // above that of every earlier run
    fetch: fetchWithRetries,
    onError: (error) => (failure ??= error),
  })
  for (const id of [1, 2, 3]) {
    producer.append(JSON.stringify({ id }))
    await producer.flush() // it resolves after a failure too
    if (failure) throw failure
    await sleep(200)
  }
  await producer.close()
}

await Promise.all([follow(), produce()])
