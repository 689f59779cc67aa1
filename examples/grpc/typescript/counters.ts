// Counts lines by their first word, with a primary and replicas on one wpd log. See ../README.md.
import { EventEmitter, once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { type ClientDuplexStream, credentials, type ServiceError, status } from "@grpc/grpc-js";
import { Status } from "./generated/status.js";
import * as entry from "./generated/wpd/log/v1/entry.js";
import { Error as Details, ErrorReason } from "./generated/wpd/log/v1/error.js";
import { CreateLogRequest, LogServiceClient, ReadFrom } from "./generated/wpd/log/v1/log.js";
import * as transfer from "./generated/wpd/log/v1/transfer.js";

const unansweredMax = 64; // the log remembers the LSNs of so many batches
const snapshotEvery = 1000n; // entries
const pieceBytes = 256 << 10;
const keepalive = { "grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 5000 };
const retryable = [status.UNAVAILABLE, status.UNKNOWN, status.INTERNAL, status.CANCELLED, status.DEADLINE_EXCEEDED];

function connect(address: string) {
  const logs = new LogServiceClient(address, credentials.createInsecure(), keepalive);
  const shared = { channelOverride: logs.getChannel() };
  const entries = new entry.EntryServiceClient(address, credentials.createInsecure(), shared);
  const transfers = new transfer.TransferServiceClient(address, credentials.createInsecure(), shared);
  return { logs, entries, transfers };
}
type Node = ReturnType<typeof connect>;

/** Returns what the node said about a failure, which is nothing if the connection broke. */
function detailsOf(failure: ServiceError): Details {
  const [encoded] = failure.metadata.get("grpc-status-details-bin");
  const details = encoded instanceof Buffer ? Status.decode(encoded).details : [];
  const ours = details.find((detail) => detail.typeUrl.endsWith("/wpd.log.v1.Error"));
  return ours ? Details.decode(ours.value) : Details.create();
}

/** The state that results from the log's entries before nextLsn. */
class Counters {
  counts = new Map<string, number>();
  nextLsn = 0n; // 0: a snapshot must be restored first
  snapshotLsn = 0n;
  logId = 0n;
  incarnation = 0n;

  constructor(readonly log: string) {}

  apply(event: string, lsn: bigint, data: Buffer): void {
    const [word] = data.toString().split(" ", 1);
    const count = (this.counts.get(word) ?? 0) + 1;
    this.counts.set(word, count);
    this.nextLsn = lsn + 1n;
    console.log(`${event} ${lsn} ${word} ${count}`);
  }

  async restore(node: Node): Promise<void> {
    const call = node.transfers.readSnapshot(transfer.ReadSnapshotRequest.create({ log: this.log }));
    const pieces = (await call.toArray()) as transfer.ReadSnapshotResponse[];
    const [head] = pieces;
    const text = Buffer.concat(pieces.map((piece) => piece.data)).toString();
    this.counts = new Map(Object.entries(JSON.parse(text || "{}") as Record<string, number>));
    this.nextLsn = this.snapshotLsn = head.nextLsn;
    this.logId = head.logId;
    this.incarnation = head.incarnation;
    console.log(`restored ${this.nextLsn}`);
  }

  async save(node: Node, generation: bigint): Promise<void> {
    const data = Buffer.from(JSON.stringify(Object.fromEntries(this.counts)));
    this.snapshotLsn = this.nextLsn;
    const failure = await new Promise<ServiceError | null>((resolve) => {
      const call = node.transfers.writeSnapshot(resolve);
      const { logId, nextLsn, incarnation } = this;
      call.write(transfer.WriteSnapshotRequest.create({ logId, nextLsn, incarnation, generation, keep: 2, trim: true }));
      for (let from = 0; from < data.length; from += pieceBytes) {
        const to = from + pieceBytes;
        call.write(transfer.WriteSnapshotRequest.create({ data: data.subarray(from, to), last: to >= data.length }));
      }
      call.end();
    });
    // No repeat, which a proxy's limit could break for ever: the next snapshot replaces this one.
    if (failure) console.error(`the snapshot of ${data.length} bytes may not be saved: ${failure.message}`);
  }

  /** Applies the entries before toLsn or, without that, all entries for ever. */
  async follow(node: Node, toLsn = 0n): Promise<void> {
    if (this.nextLsn === 0n) await this.restore(node);
    if (toLsn > 0n && toLsn <= this.nextLsn) return;
    const start = { logId: this.logId, from: ReadFrom.READ_FROM_LSN, value: this.nextLsn, level: { incarnation: this.incarnation } };
    const call = node.entries.readEntries(entry.ReadEntriesRequest.create({ ...start, toLsn, follow: true }));
    for await (const response of call as AsyncIterable<entry.ReadEntriesResponse>) {
      for (const { lsn, data } of response.entries) this.apply("applied", lsn, data);
      this.nextLsn = response.nextLsn;
      this.incarnation = response.incarnation;
    }
  }
}

/** Appends the lines of stdin. It outlives its streams, and sends unanswered batches again on the next one. */
class Primary {
  resume = "";
  input: "unread" | "reading" | "ended" = "unread";
  sequenceBefore = 0n; // plus a line's number is that line's sequence
  unanswered: entry.StreamBatch[] = [];
  events = new EventEmitter();
  stream?: ClientDuplexStream<entry.AppendStreamRequest, entry.AppendStreamResponse>; // only while it is open

  constructor(readonly counters: Counters, readonly term: bigint) {}

  async sendInput(): Promise<void> {
    this.input = "reading";
    let sequence = this.sequenceBefore + 1n;
    for await (const line of createInterface({ input: process.stdin })) {
      if (this.unanswered.length === unansweredMax) await once(this.events, "answered");
      const batch = entry.StreamBatch.create({ sequence: sequence++, entries: [{ data: Buffer.from(line) }] });
      this.unanswered.push(batch);
      this.stream?.write({ batch });
    }
    this.input = "ended";
    this.stream?.end();
  }

  /** Says what became of the unanswered lines. Only the error tells: grpc-js drops unread answers when it arrives. */
  reportUnanswered({ resume, lastSequence }: Details): void {
    const answered = this.unanswered[0].sequence - 1n;
    const stored = (lastSequence && lastSequence > answered ? lastSequence : answered) - this.sequenceBefore;
    if (resume && lastSequence !== undefined) console.log(`refused ${stored + 1n}`);
    else console.error(`the first ${stored} lines are stored, and later ones may be`);
  }

  async run(node: Node): Promise<void> {
    const { counters, term, resume } = this;
    if (!resume) await createLog(node, counters.log);
    const stream = node.entries.appendStream();
    stream.write({ open: entry.StreamOpen.create({ log: counters.log, producer: "primary", exclusive: true, term, resume }) });
    let generation = 0n;
    try {
      for await (const { opened, appended } of stream as AsyncIterable<entry.AppendStreamResponse>) {
        if (opened) {
          this.resume = opened.resume; // so the next stream does not fence this one's batches
          generation = opened.generation;
          if (this.input === "unread") {
            await counters.follow(node, opened.tailLsn);
            console.log("ready");
            this.sequenceBefore = opened.lastSequence;
            void this.sendInput();
          }
          this.stream = stream;
          for (const batch of this.unanswered) stream.write({ batch });
          if (this.input === "ended") stream.end();
        } else if (appended) {
          const [batch] = this.unanswered.splice(0, 1);
          this.events.emit("answered");
          counters.apply("acked", appended.fromLsn, batch.entries[0].data);
          if (counters.nextLsn >= counters.snapshotLsn + snapshotEvery) await counters.save(node, generation);
        }
      }
    } finally {
      this.stream = undefined;
      stream.cancel();
    }
  }
}

function createLog(node: Node, name: string): Promise<void> {
  return new Promise((resolve, reject) => {
    node.logs.createLog(CreateLogRequest.create({ name }), (failure) => {
      if (failure && detailsOf(failure).reason !== ErrorReason.ERROR_REASON_EXISTS) reject(failure);
      else resolve();
    });
  });
}

const args = process.argv.slice(2);
if (!/^(primary \d+|replica)$/.test(args.slice(2).join(" "))) {
  console.error("usage: run ADDRESS[,ADDRESS...] LOG (primary TERM | replica)");
  process.exit(1);
}
const [addressList, log, role, term] = args;
const addresses = addressList.split(",");
const counters = new Counters(log);
const primary = role === "primary" ? new Primary(counters, BigInt(term)) : undefined;

for (let attempt = 0; ; attempt++) {
  const address = addresses[attempt % addresses.length];
  const node = connect(address);
  try {
    await (primary ? primary.run(node) : counters.follow(node));
    process.exit(0);
  } catch (thrown) {
    if (!(thrown instanceof Error && "metadata" in thrown)) throw thrown;
    const failure = thrown as ServiceError;
    const error = detailsOf(failure);
    console.error(`${address}: ${failure.message}`);
    if (primary && error.resume) primary.resume = error.resume;
    if (error.reason === ErrorReason.ERROR_REASON_TRIMMED) {
      counters.nextLsn = 0n;
    } else if (!retryable.includes(failure.code)) {
      if (primary?.unanswered.length) primary.reportUnanswered(error);
      process.exit(error.reason === ErrorReason.ERROR_REASON_FENCED ? 4 : 1);
    }
    node.logs.close();
    await sleep(Math.max(200, Number(error.retryMicros) / 1000));
  }
}
