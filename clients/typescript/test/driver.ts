// Turns the requests of clients/check into calls of the library. clients/check/README.md has the protocol.
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import * as wpd from "../src/index.js";

interface JsonEntry {
  data: string;
  key?: string;
  headers?: [string, string][];
}

type JsonPosition = { [Field in keyof wpd.Position]: string };

/** The fields of all requests. Each request has only some, and the library checks them. */
interface Request {
  op: string;
  on: string;
  as: string;
  addresses: string | string[];
  token?: string;
  tls?: wpd.ConnectOptions["tls"];
  timeoutMs?: number;
  name: string;
  existOk?: boolean;
  entryBytesMax?: number;
  prefix: string;
  parts: { log: string; entries: JsonEntry[]; ifTail?: string }[];
  from?: string;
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
  linearizable?: boolean;
  strict?: boolean;
  maxValueBytes?: number;
  reader: string;
  chunks: string[];
  nextLsn: string;
  writer?: string;
  trim?: boolean;
  keep?: number;
  fail?: boolean;
  wait?: boolean;
  count: number;
  size: number;
}

const objects = new Map<string, unknown>();
const openClients = new Set<wpd.Client>();

const clientOf = (request: Request) => objects.get(request.on) as wpd.Client;
const logOf = (request: Request) => objects.get(request.on) as wpd.Log;
const writerOf = (request: Request) => objects.get(request.on) as wpd.Writer;
const bytes = (base64: string) => Buffer.from(base64, "base64");
const optionalBigint = (text: string | undefined) => (text === undefined ? undefined : BigInt(text));

function keep(request: Request, object: unknown): void {
  objects.set(request.as, object);
}

function keepLog(request: Request, log: wpd.Log) {
  keep(request, log);
  return { name: log.name, id: log.id };
}

function toEntry({ data, key, headers }: JsonEntry): wpd.NewEntry {
  if (key === undefined && headers === undefined) return bytes(data);
  return {
    data: bytes(data),
    key: key === undefined ? undefined : bytes(key),
    headers: headers?.map(([name, value]) => [name, bytes(value)] as const),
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

function startOf({ from, position }: Request): wpd.ReadOptions["from"] {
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
    const { addresses, token, tls, timeoutMs } = request;
    const client = await wpd.connect(addresses, { token, tls, timeoutMs });
    openClients.add(client);
    keep(request, client);
  },
  async createLog(request) {
    const { name, existOk, entryBytesMax } = request;
    return keepLog(request, await clientOf(request).createLog(name, { existOk, maxEntryBytes: entryBytesMax }));
  },
  openLog: async (request) => keepLog(request, await clientOf(request).openLog(request.name)),
  async listLogs(request) {
    const logs = [];
    for await (const info of clientOf(request).listLogs({ prefix: request.prefix })) logs.push(fromInfo(info));
    return { logs };
  },
  deleteLog: (request) => clientOf(request).deleteLog(request.name),
  async appendAtomic(request) {
    const parts = request.parts.map(({ log, entries, ifTail }) => ({
      log: objects.get(log) as wpd.Log,
      entries: entries.map(toEntry),
      expectedTail: optionalBigint(ifTail),
    }));
    return { results: await clientOf(request).appendAtomic(parts) };
  },
  readPrefix(request) {
    const { prefix, from, position, follow, strict, maxValueBytes } = request;
    keep(request, clientOf(request).readPrefix(prefix, { from: (position as string | undefined) ?? from, follow, strict, maxValueBytes }));
  },
  info: async (request) => ({ info: fromInfo(await logOf(request).info()) }),
  tail: async (request) => ({ tail: await logOf(request).tail() }),
  trim: (request) => logOf(request).trim(BigInt(request.beforeLsn)),
  appendIf: (request) => logOf(request).appendIf(BigInt(request.expectedTail), request.entries.map(toEntry)),
  async writer(request) {
    const { producer, term, maxBufferBytes, stopOnError } = request;
    const writer = await logOf(request).writer({ producer, term: optionalBigint(term), maxBufferBytes, stopOnError });
    keep(request, writer);
    return { stored: String(writer.storedAtOpen) };
  },
  read(request) {
    const { cursor, to, follow, linearizable, strict, maxValueBytes } = request;
    keep(request, logOf(request).read({ from: startOf(request), to: optionalBigint(to), cursor, follow, linearizable, strict, maxValueBytes }));
  },
  getCursor: async (request) => ({ nextLsn: (await logOf(request).getCursor(request.name)).nextLsn }),
  commitCursor: (request) => logOf(request).commitCursor(request.name, (objects.get(request.reader) as wpd.Reader).position),
  deleteCursor: (request) => logOf(request).deleteCursor(request.name),
  saveSnapshot(request) {
    const writer = request.writer === undefined ? undefined : (objects.get(request.writer) as wpd.Writer);
    const options = { writer, trim: request.trim, keep: request.keep };
    return logOf(request).saveSnapshot(chunksOf(request), BigInt(request.nextLsn), options);
  },
  async readSnapshot(request) {
    const { exists, position, data } = await logOf(request).readSnapshot();
    return { position, data: exists ? (await buffer(data)).toString("base64") : undefined };
  },
  async append(request) {
    const appends = request.entries.map((entry) => writerOf(request).append(toEntry(entry)));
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
  ended: (request) => writerOf(request).waitClosed(),
  flush: (request) => writerOf(request).flush(),
  async next(request) {
    const reader = objects.get(request.on) as wpd.Reader;
    const entries = [];
    try {
      while (entries.length < request.count) {
        const { done, value } = await reader.next();
        if (done) return { entries, done, position: positionOf(reader) };
        entries.push(fromEntry(value));
      }
      return { entries, done: false, position: positionOf(reader) };
    } catch (error) {
      return { entries, done: false, position: positionOf(reader), error: fromError(error) };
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

function fromInfo({ name, id, firstLsn, tailLsn }: wpd.LogInfo) {
  return { name, id, firstLsn, tailLsn };
}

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
