// Starts the protocol's reference server on a directory, for BenchmarkHTTPAPI, and prints its URL.
import { DurableStreamTestServer } from "@durable-streams/server"
console.log(await new DurableStreamTestServer({ host: "127.0.0.1", port: 0, dataDir: process.argv[2] }).start())
