// Turns the requests of clients/check into calls of the library. clients/check/README.md has the protocol.
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import * as wpd from "../src/index.js";

interface JsonEntry {
  data?: string;
  key?: string;
  headers?: [string, string][];
  tombstone?: boolean;
}

type JsonPosition = { [Field in keyof wpd.Position]: string };

/** The fields of all requests. Each request has only some, and the library checks them. */
interface Request {
  op: string;
  on: string;
  as: string;
  addresses: string | string[];
  token?: string;
  tokenFile?: string;
  tokenFunction?: string;
  tls?: wpd.ConnectOptions["tls"];
  timeoutMs?: number;
  name: string;
  existOk?: boolean;
  entryBytesMax?: number;
  config?: wpd.LogSettings;
  create?: true | wpd.LogSettings;
  id?: string;
  sequence?: string;
  at?: string;
  baseUrl: string;
  lifetimeMs?: number;
  prefix?: string;
  parts: { log: string; entries: JsonEntry[]; ifTail?: string }[];
  from?: string;
  fromTimeMs?: number;
  position?: JsonPosition | string;
  follow?: boolean;
  beforeLsn: string;
  expectedTail: string;
  entries: JsonEntry[];
  producer?: string;
  term?: string;
  maxBufferBytes?: number;
  stopOnError?: boolean;
  cursor?: string;
  to?: string;
  last?: number;
  untilMs?: number;
  limit?: number;
  where?: string;
  backward?: boolean;
  onCaughtUp?: boolean;
  hold?: boolean;
  linearizable?: boolean;
  strict?: boolean;
  maxValueBytes?: number;
  reader: string;
  chunks: string[];
  headers?: [string, string][];
  nextLsn: string;
  writer?: string;
  trim?: boolean;
  keep?: number;
  fail?: boolean;
  wait?: boolean;
  count: number;
  size: number;
  log?: string;
  concurrency?: number;
  order?: wpd.WorkOptions["order"];
  maxAttempts?: number;
  deadLetters?: string;
  leaseMs?: number;
}

const objects = new Map<string, unknown>();
const openClients = new Set<wpd.Client>();
/** For each reader of a log: how many entries were taken from it, now and at each call of onCaughtUp. */
const progress = new Map<string, { taken: number; caughtUpAfter: number[] }>();
/** For each client, the calls of its handlers. */
const jobs = new Map<string, unknown[]>();
const workers = new Map<string, { ended: Promise<void>; stop: AbortController; proceed: () => void }>();

const clientOf = (request: Request) => objects.get(request.on) as wpd.Client;
const logOf = (request: Request) => objects.get(request.on) as wpd.Log;
const writerOf = (request: Request) => objects.get(request.on) as wpd.Writer;
const bytes = (base64: string) => Buffer.from(base64, "base64");
const optionalBigint = (text: string | undefined) => (text === undefined ? undefined : BigInt(text));
const optionalDate = (ms: number | undefined) => (ms === undefined ? undefined : new Date(ms));
const optionalWriter = ({ writer }: Request) => (writer === undefined ? undefined : (objects.get(writer) as wpd.Writer));
const toHeaders = (headers: JsonEntry["headers"]) => headers?.map(([name, value]) => [name, bytes(value)] as const);

function keep(request: Request, object: unknown): void {
  objects.set(request.as, object);
}

function keepLog(request: Request, log: wpd.Log) {
  keep(request, log);
  return { name: log.name, id: log.id };
}

function toEntry({ data, key, headers, tombstone }: JsonEntry): wpd.NewEntry {
  if (data !== undefined && key === undefined && headers === undefined && tombstone === undefined) return bytes(data);
  return {
    data: (data === undefined ? undefined : bytes(data)) as Buffer, // the library checks it
    key: key === undefined ? undefined : bytes(key),
    headers: toHeaders(headers),
    tombstone,
  };
}

function fromEntry({ time, data, key, headers, ...others }: wpd.Entry) {
  return {
    ...others,
    timeMs: time.getTime(),
    data: data.toString("base64"),
    key: key?.toString("base64"),
    headers: headers.map(([name, value]) => [name.toString(), value.toString("base64")]),
  };
}

function fromError(thrown: unknown) {
  const error = thrown as Error & Partial<wpd.TailMismatchError & wpd.TrimmedError>;
  const isArgumentError = thrown instanceof TypeError || thrown instanceof RangeError;
  const { message, reason, tail, firstLsn, resume } = error;
  const type = isArgumentError ? "ArgumentError" : error.name;
  return { type, refused: thrown instanceof wpd.RefusedError, message, reason, tail, firstLsn, resume };
}

function startOf({ from, fromTimeMs, position }: Request): wpd.Start | undefined {
  if (fromTimeMs !== undefined) return new Date(fromTimeMs);
  if (typeof position === "object") {
    const { logId, nextLsn, incarnation, tombstonesFrom = "0" } = position;
    return { logId: BigInt(logId), nextLsn: BigInt(nextLsn), incarnation: BigInt(incarnation), tombstonesFrom: BigInt(tombstonesFrom) };
  }
  return from === "earliest" || from === "tail" ? from : optionalBigint(from);
}

function positionOf(reader: wpd.Reader): unknown {
  try {
    return reader.position;
  } catch {
    return undefined; // the read has not begun
  }
}

function* chunksOf({ chunks, fail }: Request): Generator<Buffer> {
  yield* chunks.map(bytes);
  if (fail) throw new Error("the driver's source has failed");
}

const operations: Record<string, (request: Request) => unknown> = {
  async connect(request) {
    const { addresses, tokenFile, tokenFunction, tls, timeoutMs } = request;
    const token = tokenFunction === undefined ? request.token : () => readFile(tokenFunction, "utf8");
    const client = await wpd.connect(addresses, { token, tokenFile, tls, timeoutMs });
    openClients.add(client);
    keep(request, client);
  },
  async createLog(request) {
    const { name, existOk, entryBytesMax, config } = request;
    return keepLog(request, await clientOf(request).createLog(name, { existOk, maxEntryBytes: entryBytesMax, ...config }));
  },
  openLog: async (request) => keepLog(request, await clientOf(request).openLog(request.name)),
  listLogs: async (request) => ({ logs: await Array.fromAsync(clientOf(request).listLogs({ prefix: request.prefix })) }),
  deleteLog: (request) => clientOf(request).deleteLog(request.name),
  closeLog: (request) => clientOf(request).closeLog(request.name, { writer: optionalWriter(request) }),
  appendIfByName(request) {
    const { name, expectedTail, entries, id, create } = request;
    return clientOf(request).appendIf(name, BigInt(expectedTail), entries.map(toEntry), { id, create });
  },
  async link(request) {
    const { baseUrl, name, prefix, lifetimeMs } = request;
    const client = clientOf(request);
    return { url: await (prefix === undefined ? client.link(baseUrl, name, { lifetimeMs }) : client.prefixLink(baseUrl, prefix, { lifetimeMs })) };
  },
  async appendAtomic(request) {
    const parts = request.parts.map(({ log, entries, ifTail }) => ({
      log: objects.get(log) as wpd.Log,
      entries: entries.map(toEntry),
      expectedTail: optionalBigint(ifTail),
    }));
    return { results: await clientOf(request).appendAtomic(parts, { id: request.id, sequence: optionalBigint(request.sequence) }) };
  },
  readPrefix(request) {
    const { prefix, from, position, follow, strict, maxValueBytes } = request;
    keep(request, clientOf(request).readPrefix(prefix as string, { from: (position as string | undefined) ?? from, follow, strict, maxValueBytes }));
  },
  work(request) {
    const { name, log, prefix, concurrency, order, from, maxAttempts, deadLetters, leaseMs } = request;
    const stop = new AbortController();
    const held = Promise.withResolvers<undefined>();
    const options = { log, prefix, concurrency, order, from, maxAttempts, deadLetters, leaseMs, signal: stop.signal };
    const ended = clientOf(request).work(name, options, async (job) => {
      jobs.getOrInsert(request.on, []).push(fromEntry(job));
      const data = job.data.toString();
      if (data === "fail") throw new Error("the handler has failed");
      if (data === "later") throw new wpd.RetryAfter(3_600_000, "not yet");
      if (data === "hold") await held.promise;
    });
    void Promise.allSettled([ended]); // the operation "ended" reports its error
    workers.set(request.as, { ended, stop, proceed: () => held.resolve(undefined) });
  },
  jobs: (request) => ({ jobs: jobs.get(request.on) }),
  stop: (request) => workers.get(request.on)?.stop.abort(),
  proceed: (request) => workers.get(request.on)?.proceed(),
  info: async (request) => ({ info: await logOf(request).info() }),
  tail: async (request) => ({ tail: await logOf(request).tail() }),
  configure: (request) => logOf(request).configure(request.config ?? {}),
  fork: async (request) => keepLog(request, await logOf(request).fork(request.name, { at: optionalBigint(request.at) })),
  async appendValue(request) {
    return { lsn: await logOf(request).appendValue(chunksOf(request), { headers: toHeaders(request.headers), writer: optionalWriter(request) }) };
  },
  trim: (request) => (objects.get(request.on) as wpd.Log | wpd.Writer).trim(BigInt(request.beforeLsn)),
  appendIf: (request) => logOf(request).appendIf(BigInt(request.expectedTail), request.entries.map(toEntry), { id: request.id }),
  async writer(request) {
    const { producer, term, maxBufferBytes, stopOnError } = request;
    const writer = await logOf(request).writer({ producer, term: optionalBigint(term), maxBufferBytes, stopOnError });
    keep(request, writer);
    return { stored: String(writer.storedAtOpen) };
  },
  read(request) {
    const { last, cursor, limit, where, backward, follow, linearizable, strict, maxValueBytes } = request;
    const counts = { taken: 0, caughtUpAfter: [] as number[] };
    progress.set(request.as, counts);
    const onCaughtUp = request.onCaughtUp ? () => counts.caughtUpAfter.push(counts.taken) : undefined;
    const range = { from: startOf(request), last, cursor, to: optionalBigint(request.to), until: optionalDate(request.untilMs), limit };
    keep(request, logOf(request).read({ ...range, where, backward, follow, onCaughtUp, linearizable, strict, maxValueBytes }));
  },
  listCursors: async (request) => ({ cursors: await Array.fromAsync(logOf(request).listCursors()) }),
  setCursor: (request) => logOf(request).setCursor(request.name, startOf(request) as wpd.Start, { hold: request.hold }),
  getCursor: async (request) => ({ nextLsn: (await logOf(request).getCursor(request.name)).nextLsn }),
  commitCursor: (request) => logOf(request).commitCursor(request.name, (objects.get(request.reader) as wpd.Reader).position),
  deleteCursor: (request) => logOf(request).deleteCursor(request.name),
  saveSnapshot(request) {
    const options = { writer: optionalWriter(request), trim: request.trim, keep: request.keep };
    return logOf(request).saveSnapshot(chunksOf(request), BigInt(request.nextLsn), options);
  },
  async readSnapshot(request) {
    const { exists, position, data } = await logOf(request).readSnapshot();
    return { position, data: exists ? (await buffer(data)).toString("base64") : undefined };
  },
  async append(request) {
    const target = objects.get(request.on) as wpd.Log | wpd.Writer;
    const appends = request.entries.map((entry) => target.append(toEntry(entry)));
    // The library reports the failures of a writer's appends that nothing awaits. Those of a log are plain promises.
    if (request.wait === false && !("flush" in target)) void Promise.allSettled(appends);
    if (request.wait === false) return {};
    const results = await Promise.allSettled(appends);
    return { results: results.map((result) => (result.status === "fulfilled" ? { lsn: result.value } : { error: fromError(result.reason) })) };
  },
  async flood(request) {
    const writer = writerOf(request);
    for (let i = 0; i < request.count; i++) {
      await writer.ready();
      void writer.append(String(i).padEnd(request.size));
    }
    await writer.flush();
  },
  ended: (request) => workers.get(request.on)?.ended ?? writerOf(request).waitClosed(),
  confirm: (request) => writerOf(request).confirm(),
  flush: (request) => writerOf(request).flush(),
  async next(request) {
    const reader = objects.get(request.on) as wpd.Reader;
    const counts = progress.get(request.on) ?? { taken: 0, caughtUpAfter: [] };
    const entries: unknown[] = [];
    const reply = (done: boolean) => ({ entries, done, position: positionOf(reader), caughtUpAfter: counts.caughtUpAfter });
    try {
      while (entries.length < request.count) {
        const { done, value } = await reader.next();
        if (done) return reply(true);
        entries.push(fromEntry(value));
        counts.taken++;
      }
      return reply(false);
    } catch (error) {
      return { ...reply(false), error: fromError(error) };
    }
  },
  async nextPage(request) {
    const { done, value } = await (objects.get(request.on) as wpd.PrefixReader).pages().next();
    return done ? { done } : { ...value, entries: value.entries.map(fromEntry) };
  },
  close(request) {
    openClients.delete(clientOf(request));
    return (objects.get(request.on) as wpd.Client | wpd.Writer | wpd.Reader).close();
  },
};

async function answer(request: Request): Promise<unknown> {
  const operation = operations[request.op];
  if (!operation) throw new Error(`the driver does not know the operation ${request.op}`);
  try {
    return (await operation(request)) ?? {};
  } catch (error) {
    return { error: fromError(error) };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const reply = await answer(JSON.parse(line) as Request);
  console.log(JSON.stringify(reply, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value)));
}
for (const client of openClients) {
  // A case may leave appends that it expects to fail.
  await client.close().catch((error: unknown) => console.error(error));
}
