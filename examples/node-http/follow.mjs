// Appends exactly once and follows a stream, with the protocol's own client.
// Start a server with "wpd dev", then: npm install @durable-streams/client && node follow.mjs
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"

const url = `${process.env.WPD_URL ?? "http://127.0.0.1:7073"}/v1/stream/orders`
const orders = await DurableStream.create({ url, contentType: "application/json" })

async function follow() {
  const response = await stream({ url, offset: "-1", live: true })
  for await (const order of response.jsonStream()) console.log("order", order.id)
  console.log("closed")
}

async function produce() {
  const producer = new IdempotentProducer(orders, "checkout", { autoClaim: true })
  for (const id of [1, 2, 3]) producer.append(JSON.stringify({ id }))
  await producer.flush() // durable on return
  await producer.close()
}

await Promise.all([follow(), produce()])
