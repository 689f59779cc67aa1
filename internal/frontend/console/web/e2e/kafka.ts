// Just enough of Kafka's protocol to be a member of a group, or to keep a transaction open.

import { expect } from "@playwright/test";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { Socket } from "node:net";
import { names, type Cluster } from "./cluster";

function int(size: number, n: number): Buffer {
  const buffer = Buffer.alloc(size);
  buffer.writeIntBE(n, 0, size);
  return buffer;
}
const join = (...parts: Buffer[]) => Buffer.concat(parts);
const text = (s: string) => join(int(2, Buffer.byteLength(s)), Buffer.from(s));
const compactText = (s: string) => join(int(1, Buffer.byteLength(s) + 1), Buffer.from(s));
const bytes = (...parts: Buffer[]) => join(int(4, join(...parts).length), ...parts);
const list = (...items: Buffer[]) => join(int(4, items.length), ...items);
const partitionsOf = (topic: string, numbers: number[]) => list(join(text(topic), list(...numbers.map((n) => int(4, n)))));
const none = int(1, 0); // null, or no tagged fields
const timeout = int(4, 300_000);

function crc32c(data: Buffer): number {
  let crc = -1;
  for (const byte of data) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc;
}

/** A producer's first batch, of one short record. Producer has its id and epoch. */
function transactionalBatch(producer: Buffer, value: string): Buffer {
  const varint = (n: number) => int(1, (n << 1) ^ (n >> 31)); // below 64
  const record = join(int(3, 0), varint(-1), varint(value.length), Buffer.from(value), varint(0));
  const now = join(int(2, 0), int(6, Date.now()));
  const transactional = int(2, 0x10);
  const checked = join(transactional, int(4, 0), now, now, producer, int(4, 0), list(join(varint(record.length), record)));
  return join(Buffer.alloc(8), bytes(int(4, -1), int(1, 2), int(4, crc32c(checked)), checked));
}

const apis = {
  produce: { key: 0, version: 3, errorAt: -22 },
  findCoordinator: { key: 10, version: 1, errorAt: 4 },
  joinGroup: { key: 11, version: 0, errorAt: 0 },
  syncGroup: { key: 14, version: 0, errorAt: 0 },
  saslHandshake: { key: 17, version: 1, errorAt: 0 },
  initProducerId: { key: 22, version: 0, errorAt: 4 },
  addPartitionsToTxn: { key: 24, version: 0, errorAt: -2 },
  saslAuthenticate: { key: 36, version: 0, errorAt: 0 },
  consumerGroupHeartbeat: { key: 68, version: 1, errorAt: 5 },
};
type Api = keyof typeof apis;

export class KafkaClient {
  constructor(
    private readonly cluster: Cluster,
    private readonly id: string,
  ) {}

  private async exchange(socket: Socket, api: Api, ...body: Buffer[]): Promise<Buffer> {
    const { key, version, errorAt } = apis[api];
    socket.write(bytes(int(2, key), int(2, version), int(4, 0), text(this.id), ...body));
    let frame = join();
    while (frame.length < 4 || frame.length < 4 + frame.readInt32BE())
      frame = join(frame, ...((await once(socket, "data")) as Buffer[]));
    const response = frame.subarray(8);
    expect(response.subarray(errorAt).readInt16BE(), `the error code of ${api}`).toBe(0);
    return response;
  }

  /** Tries the nodes in turn, until the coordinator accepts the request. */
  private async ask(api: Api, ...body: Buffer[]): Promise<Buffer> {
    let response: Buffer = join();
    let attempt = 0;
    await expect(async () => {
      const socket = this.cluster.dialKafka(names[attempt++ % names.length] ?? "");
      try {
        await this.exchange(socket, "saslHandshake", text("PLAIN"));
        await this.exchange(socket, "saslAuthenticate", bytes(Buffer.from(`\0root\0${this.cluster.root}`)));
        response = await this.exchange(socket, api, ...body);
      } finally {
        socket.destroy();
      }
    }).toPass({ intervals: [50], timeout: 60_000 });
    return response;
  }

  /** Becomes the only member of a group with the classic protocol. */
  async joinClassic(group: string, topic: string, partitions: number[]) {
    const subscription = bytes(int(2, 0), list(text(topic)), bytes());
    await this.ask("findCoordinator", text(group), int(1, 0));
    const joined = await this.ask(
      "joinGroup",
      text(group),
      timeout,
      text(""),
      text("consumer"),
      list(join(text("range"), subscription)),
    );
    const rest = joined.subarray(6 + text("range").length);
    const leader = rest.subarray(0, 2 + rest.readInt16BE());
    const assignment = bytes(int(2, 0), partitionsOf(topic, partitions), bytes());
    await this.ask("syncGroup", text(group), joined.subarray(2, 6), leader, list(join(leader, assignment)));
  }

  /** Joins with the protocol of KIP-848, for one session. */
  async joinConsumer(group: string, topic: string) {
    const member = join(compactText(group), compactText(randomUUID()), int(4, 0), none, none, timeout);
    await this.ask("findCoordinator", text(group), int(1, 0));
    await this.ask("consumerGroupHeartbeat", none, member, int(1, 2), compactText(topic), none, none, int(1, 1), none);
  }

  /** The value is written to partition 0. */
  async beginTransaction(id: string, topic: string, value?: string) {
    await this.ask("findCoordinator", text(id), int(1, 1));
    const producer = (await this.ask("initProducerId", text(id), timeout)).subarray(6);
    await this.ask("addPartitionsToTxn", text(id), producer, partitionsOf(topic, [0]));
    if (value === undefined) return;
    const partition = join(int(4, 0), bytes(transactionalBatch(producer, value)));
    await this.ask("produce", text(id), int(2, -1), timeout, list(join(text(topic), list(partition))));
  }
}
