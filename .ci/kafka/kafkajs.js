// kafkajs as a client of clients_test.go. It can consume only in a group.
const fs = require("node:fs");
const readline = require("node:readline");
const { Kafka, CompressionTypes, Partitioners, logLevel } = require("kafkajs");

const [mode, brokers, topic] = process.argv.slice(2);
const kafka = new Kafka({
  brokers: brokers.split(","),
  ssl: { ca: fs.readFileSync(process.env.WPD_TLS_CA) },
  sasl: { mechanism: "oauthbearer", oauthBearerProvider: async () => ({ value: process.env.WPD_TOKEN }) },
  retry: { retries: 100, maxRetryTime: 1000 },
  logLevel: logLevel.NOTHING,
});

async function produce() {
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  const waiting = Array.from({ length: 6 }, () => []);
  // One partition for each send: when kafkajs retries, it leaves out the partitions that have
  // moved to a broker which has answered already, and still reports success.
  const send = (messages) => producer.send({ topic, messages: messages.splice(0), compression: CompressionTypes.GZIP });
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [key, value] = line.split(" ");
    const partition = key.slice(1) % waiting.length;
    if (waiting[partition].push({ key, value, partition }) === 20) await send(waiting[partition]);
  }
  for (const messages of waiting) if (messages.length > 0) await send(messages);
  await producer.disconnect();
}

({ produce })[mode]().catch((err) => {
  console.error(err);
  process.exit(1);
});
