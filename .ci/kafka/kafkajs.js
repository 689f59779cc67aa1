// kafkajs as a client of clients_test.go. It can consume only in a group.
const fs = require("node:fs");
const readline = require("node:readline");
const { Kafka, CompressionTypes, Partitioners, logLevel } = require("kafkajs");

const [mode, brokers, topic] = process.argv.slice(2);
const { WPD_TLS_CA = "", WPD_TOKEN = "" } = process.env;
const kafka = new Kafka({
  brokers: brokers.split(","),
  ssl: { ca: fs.readFileSync(WPD_TLS_CA) },
  sasl: { mechanism: "oauthbearer", oauthBearerProvider: async () => ({ value: WPD_TOKEN }) },
  retry: { retries: 100, maxRetryTime: 1000 },
  logLevel: logLevel.ERROR,
});

async function produce() {
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  /** @type {import("kafkajs").Message[][]} */
  const waiting = Array.from({ length: 6 }, () => []);
  // One partition for each send: when kafkajs retries, it leaves out the partitions that have
  // moved to a broker which has answered already, and still reports success.
  /** @param {import("kafkajs").Message[]} messages */
  const send = (messages) => producer.send({ topic, messages: messages.splice(0), compression: CompressionTypes.GZIP });
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [key, value] = line.split(" ");
    const partition = Number(key.slice(1)) % waiting.length;
    if (waiting[partition].push({ key, value, partition }) === 20) await send(waiting[partition]);
  }
  for (const messages of waiting) if (messages.length > 0) await send(messages);
  await producer.disconnect();
}

async function member() {
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition, message: m }) => console.log(`${partition} ${m.offset} ${m.key} ${m.value}`) });
}

/** @type {Record<string, () => Promise<void>>} */
const modes = { produce, member };
modes[mode]().catch((err) => {
  console.error(err);
  process.exit(1);
});
