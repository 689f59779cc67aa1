// Counts lines by their first word, with a primary and replicas on one wpd log. See ../README.md.
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, FencedError, type Log, type Position, type ReadOptions, RefusedError, TrimmedError, type Writer } from "@wpd-io/client";

const snapshotEvery = 1000n; // entries

/** The state that results from the log's entries before its position. */
class Counters {
  readonly log: Log;
  counts = new Map<string, number>();
  position: Position = { logId: 0n, nextLsn: 1n, incarnation: 0n };
  snapshotLsn = 1n;

  constructor(log: Log) {
    this.log = log;
  }

  apply(event: string, lsn: bigint, line: string): void {
    const [word] = line.split(" ", 1);
    const count = (this.counts.get(word) ?? 0) + 1;
    this.counts.set(word, count);
    this.position.nextLsn = lsn + 1n;
    console.log(`${event} ${lsn} ${word} ${count}`);
  }

  async restore(): Promise<void> {
    const { exists, position, data } = await this.log.readSnapshot();
    const counts = exists ? ((await json(data)) as Record<string, number>) : {};
    this.counts = new Map(Object.entries(counts));
    this.position = position;
    this.snapshotLsn = position.nextLsn;
    console.log(`restored ${position.nextLsn}`);
  }

  /** Restores the newest snapshot and applies the entries after it. It starts again if a trim overtakes it. */
  async replay(options: ReadOptions = {}): Promise<void> {
    for (;;) {
      try {
        await this.restore();
        for await (const entry of this.log.read({ ...options, from: this.position })) {
          this.apply("applied", entry.lsn, entry.data.toString());
        }
        return;
      } catch (error) {
        if (!(error instanceof TrimmedError)) throw error;
        console.error(error.message);
        await sleep(200);
      }
    }
  }

  /** Saves the state as it is now, once the previous save has ended. A failure is no harm: the next snapshot replaces this one. */
  async save(writer: Writer, previous: Promise<void>): Promise<void> {
    const state = JSON.stringify(Object.fromEntries(this.counts));
    const position = { ...this.position };
    this.snapshotLsn = position.nextLsn;
    await previous;
    try {
      await this.log.saveSnapshot(state, position, { writer, trim: true, signal: AbortSignal.timeout(10_000) });
    } catch (error) {
      console.error(`the snapshot before LSN ${position.nextLsn} may not be saved: ${String(error)}`);
    }
  }
}

async function runPrimary(counters: Counters, term: bigint): Promise<void> {
  // Fence first and read then, so that no entry can arrive after the read.
  const writer = await counters.log.writer({ producer: "primary", term });
  writer.waitClosed().catch(fail);
  await counters.replay();
  console.log("ready");

  let saving = Promise.resolve();
  async function append(line: string, number: number): Promise<void> {
    try {
      counters.apply("acked", await writer.append(line), line);
    } catch (error) {
      if (error instanceof RefusedError && error.reason === "LIMIT") console.log(`refused ${number}`);
      fail(error);
    }
    if (counters.position.nextLsn >= counters.snapshotLsn + snapshotEvery) saving = counters.save(writer, saving);
  }

  let lines = 0;
  let appending = Promise.resolve();
  for await (const line of createInterface({ input: process.stdin })) {
    await saving; // so that snapshots cannot pile up
    await writer.ready();
    lines++;
    appending = append(line, lines);
  }
  await appending; // appends end in their order
  await saving;
}

function fail(error: unknown): never {
  console.error(String(error));
  const fenced = error instanceof FencedError || (error instanceof Error && error.cause instanceof FencedError);
  process.exit(fenced ? 4 : 1);
}

const args = process.argv.slice(2);
if (!/^(primary \d+|replica)$/.test(args.slice(2).join(" "))) {
  console.error("usage: run ADDRESS[,ADDRESS...] LOG (primary TERM | replica)");
  process.exit(1);
}
const [addresses, name, role, term] = args;

try {
  const client = await connect(addresses);
  if (role === "primary") await runPrimary(new Counters(await client.createLog(name, { existOk: true })), BigInt(term));
  else await new Counters(await client.openLog(name)).replay({ follow: true });
  await client.close();
} catch (error) {
  fail(error);
}
