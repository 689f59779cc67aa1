// Entries and positions as users see them, and their conversion from and to messages.
import { types } from "node:util";
import { checkBytes, checkFields, checkFlag, checkList, checkString, checkTime, checkUint64, wrongType } from "./arguments.js";
import * as wire from "./generated/wpd/log/v1/entry.js";
import { ReadFrom } from "./generated/wpd/log/v1/log.js";

/** A string stands for its UTF-8. */
export type Bytes = string | Uint8Array;

/** Names may repeat in a list, and their order is kept. */
export type Headers = Readonly<Record<string, Bytes>> | readonly (readonly [name: Bytes, value: Bytes])[];

/**
 * An entry to append: its data alone, or with a key and headers. An Entry that was read is one too.
 * The key is for compaction by key, and for Kafka consumers. A tombstone deletes its key.
 */
export type NewEntry =
  | Bytes
  | { data: Bytes; key?: Bytes | undefined; headers?: Headers | undefined; tombstone?: boolean | undefined }
  | { key: Bytes; headers?: Headers | undefined; tombstone: true; data?: undefined };

/** The name is a Buffer only if it is not UTF-8. */
export type Header = [name: string | Buffer, value: Buffer];

export interface Entry {
  lsn: bigint;
  /** When it was appended. */
  time: Date;
  key: Buffer | undefined;
  headers: Header[];
  data: Buffer;
  /** The entry deletes its key. Its last header marks it so. */
  tombstone: boolean;
}

/**
 * Where to read on. Store all its fields. With the id and the incarnation, a read notices that the log was created again,
 * or that a recovery has lost entries before the position.
 */
export interface Position {
  logId: bigint;
  nextLsn: bigint;
  incarnation: bigint;
  /** Is present only during a first pass over a compacted log. Without it, a read that resumes such a pass may be refused. */
  tombstonesFrom?: bigint;
  /** Lets a read notice that the bucket was put back to an earlier copy. It is opaque, and has more than 64 bits. */
  history?: bigint;
}

/** Returns the node's text as a number, so that a program can store all fields of a position in the same way. */
export function historyFrom(text: string): bigint {
  return BigInt(`0x0${Buffer.from(text).toString("hex")}`);
}

/** Is the inverse of historyFrom. */
export function historyText(history = 0n): string {
  return history === 0n ? "" : Buffer.from(history.toString(16), "hex").toString();
}

/** The appended entries have the LSNs [fromLsn, toLsn). */
export interface AppendResult {
  fromLsn: bigint;
  toLsn: bigint;
}

/** The most that the entries of one message may have by sizeOf. A node takes 1 MiB, with the other fields. */
export const messageBytesMax = (1 << 20) - 1024;

/** The size of message that a node handles best. */
export const pieceBytes = 256 << 10;

const keyHeader = "kafka.key";
const nullHeader = "kafka.null";
const empty = Buffer.alloc(0);
const entryFields = ["data", "key", "headers", "tombstone", "lsn", "time", "log", "logId", "attempt"];

/** Checks an entry. The message shares the caller's bytes. */
export function encodeEntry(entry: NewEntry): wire.Entry {
  const message: wire.Entry = { data: empty, headers: [], lsn: 0n, timeMicros: 0n, valueBytes: 0n };
  if (typeof entry !== "object" || entry instanceof Uint8Array) {
    message.data = checkBytes("an entry", entry);
    return message;
  }
  checkFields("an entry", entry, entryFields);
  const tombstone = checkFlag("tombstone", entry.tombstone);
  message.data = checkBytes("an entry's data", tombstone ? (entry.data ?? empty) : entry.data);
  if (entry.key !== undefined) message.headers.push({ key: keyHeader, value: checkBytes("an entry's key", entry.key), binaryKey: empty });
  for (const header of listHeaders(entry.headers)) message.headers.push(encodeHeader(header));
  if (!tombstone || isTombstone(message)) return message;
  message.headers.push(encodeHeader([nullHeader, "value"]));
  if (!isTombstone(message)) throw new TypeError("a tombstone must have a key, and no data");
  return message;
}

function isTombstone({ data, headers }: wire.Entry): boolean {
  const last = headers.at(-1);
  if (data.length > 0 || last?.key !== nullHeader) return false;
  return last.value.toString().split(",").includes("value") && headers.some(({ key }) => key === keyHeader);
}

function listHeaders(headers: unknown): unknown[] {
  if (headers === undefined) return [];
  if (typeof headers !== "object" || headers === null) throw wrongType("headers", "an object or a list of [name, value]", headers);
  return Symbol.iterator in headers ? [...(headers as Iterable<unknown>)] : Object.entries(headers);
}

function encodeHeader(header: unknown): wire.Header {
  if (!Array.isArray(header) || header.length !== 2) throw wrongType("a header", "[name, value]", header);
  const name: unknown = header[0];
  const value = checkBytes("a header's value", header[1]);
  if (typeof name === "string") return { key: checkString("a header's name", name), value, binaryKey: empty };
  return { key: "", value, binaryKey: checkBytes("a header's name", name) };
}

/** Checks and copies entries, so that the caller may reuse its bytes and each repeat sends the same. */
export function encodeEntries(entries: readonly NewEntry[], max: number): wire.Entry[] {
  checkList("entries", entries, max);
  return Array.from(entries, (entry) => wire.Entry.decode(wire.Entry.encode(encodeEntry(entry)).finish()));
}

/** Returns the bytes of the data and headers, plus an overhead for the entry and for each header. */
export function sizeOf(entry: wire.Entry, overhead = 12): number {
  let size = entry.data.length + overhead;
  for (const { key, binaryKey, value } of entry.headers) {
    size += Buffer.byteLength(key) + binaryKey.length + value.length + overhead;
  }
  return size;
}

export function totalSize(entries: readonly wire.Entry[], overhead?: number): number {
  return entries.reduce((sum, entry) => sum + sizeOf(entry, overhead), 0);
}

export function decodeEntry(message: wire.Entry): Entry {
  let key: Buffer | undefined;
  const headers: Header[] = [];
  for (const header of message.headers) {
    if (key === undefined && header.key === keyHeader) key = header.value;
    else headers.push([header.binaryKey.length > 0 ? header.binaryKey : header.key, header.value]);
  }
  return { lsn: message.lsn, time: new Date(Number(message.timeMicros) / 1000), key, headers, data: message.data, tombstone: isTombstone(message) };
}

/** Checks a position. An LSN alone stands for a position in the given log, whose incarnation is not checked. */
export function toPosition(name: string, value: bigint | Position, logId: bigint): Position {
  if (typeof value !== "object") return { logId, nextLsn: checkUint64(name, value), incarnation: 0n };
  checkFields(name, value, ["logId", "nextLsn", "incarnation", "tombstonesFrom", "history"]);
  const history: unknown = value.history ?? 0n;
  if (typeof history !== "bigint") throw wrongType(`${name}.history`, "a bigint", history);
  if (history < 0n) throw new RangeError(`${name}.history is ${history}, but must not be negative`);
  return {
    logId: checkUint64(`${name}.logId`, value.logId),
    nextLsn: checkUint64(`${name}.nextLsn`, value.nextLsn),
    incarnation: checkUint64(`${name}.incarnation`, value.incarnation, 0n),
    tombstonesFrom: checkUint64(`${name}.tombstonesFrom`, value.tombstonesFrom ?? 0n, 0n),
    history,
  };
}

/** Is toPosition for a request in which the node cannot notice that the position is of another log. */
export function toOwnPosition(name: string, value: bigint | Position, log: LogRef): Position {
  const position = toPosition(name, value, log.id);
  if (position.logId !== log.id) throw new RangeError(`${name} is of log ${position.logId}, but log ${log.name} has the id ${log.id}`);
  return position;
}

/** Where a read or a cursor starts. A time stands for the first entry that was appended then or later. */
export type Start = "earliest" | "tail" | bigint | Position | Date;

/** The fields of a request that say where it starts. */
export interface WireStart {
  from: ReadFrom;
  value?: bigint;
  timeMicros?: bigint;
  /** Is present with an LSN. */
  position?: Position;
}

export function encodeStart(name: string, start: Start, logId: bigint): WireStart {
  if (start === "earliest") return { from: ReadFrom.READ_FROM_EARLIEST };
  if (start === "tail") return { from: ReadFrom.READ_FROM_TAIL };
  if (types.isDate(start)) return { from: ReadFrom.READ_FROM_TIME, timeMicros: checkTime(name, start) };
  if (typeof start === "string") throw wrongType(name, `"earliest", "tail", a bigint, a position or a Date`, start);
  const position = toPosition(name, start, logId);
  return { from: ReadFrom.READ_FROM_LSN, value: position.nextLsn, position };
}

/** What the library's parts need to know of a log. */
export interface LogRef {
  readonly name: string;
  readonly id: bigint;
}

/** Names the log of a position in a request. If it is another log, the name makes the node refuse the call. */
export function targetOf(log: LogRef, position: Position | undefined): { log: string; logId: bigint } {
  const logId = position?.logId ?? log.id;
  return { log: logId === log.id ? "" : log.name, logId };
}
