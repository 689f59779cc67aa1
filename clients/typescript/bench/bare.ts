// The baseline: gRPC stubs with ready-made batches, and the library's channel options. They retry and check nothing.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import * as grpc from "@grpc/grpc-js";
import { channelOptions } from "../src/connection.js";
import * as wire from "../src/generated/wpd/log/v1/entry.js";
import type { MessageFns } from "../src/generated/wpd/log/v1/log.js";

const unansweredMax = 64;

/** As in the stubs that ts-proto generates for grpc-js. */
function codec<Request, Response>(request: MessageFns<Request>, response: MessageFns<Response>) {
  return [(message: Request) => Buffer.from(request.encode(message).finish()), (bytes: Buffer) => response.decode(bytes)] as const;
}

export class Bare {
  readonly #client: grpc.Client;

  constructor(address: string) {
    this.#client = new grpc.Client(address, grpc.credentials.createInsecure(), channelOptions);
  }

  /** Opens a stream, and returns a function that appends a batch so many times. */
  async open(logId: bigint): Promise<(entries: wire.Entry[], times: number) => Promise<void>> {
    const path = "/wpd.log.v1.EntryService/AppendStream";
    const stream = this.#client.makeBidiStreamRequest(path, ...codec(wire.AppendStreamRequest, wire.AppendStreamResponse));
    stream.write({ open: wire.StreamOpen.create({ logId, producer: randomUUID() }) });
    await once(stream, "data");
    stream.on("error", (error: grpc.ServiceError) => {
      const logDeleted = error.code === grpc.status.NOT_FOUND; // each run ends so
      if (!logDeleted) throw error;
    });
    let sequence = 1n;
    let answered = 0;
    let onAnswer: () => void;
    stream.on("data", () => {
      answered++;
      onAnswer();
    });
    return async (entries, times) => {
      answered = 0;
      let sent = 0;
      while (answered < times) {
        for (; sent < times && sent - answered < unansweredMax; sent++) {
          stream.write({ batch: { sequence, entries, ifTail: 0n } });
          sequence += BigInt(entries.length);
        }
        await new Promise<void>((resolve) => (onAnswer = resolve));
      }
    };
  }

  /** Reads a log, and returns the bytes of its data. */
  async replay(logId: bigint): Promise<number> {
    const request = wire.ReadEntriesRequest.create({ logId, level: { linearizable: true } });
    const path = "/wpd.log.v1.EntryService/ReadEntries";
    const call = this.#client.makeServerStreamRequest(path, ...codec(wire.ReadEntriesRequest, wire.ReadEntriesResponse), request);
    let bytes = 0;
    for await (const { entries } of call as AsyncIterable<wire.ReadEntriesResponse>) {
      for (const { data } of entries) bytes += data.length;
    }
    return bytes;
  }

  close(): void {
    this.#client.close();
  }
}
