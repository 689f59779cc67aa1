/// <reference types="node" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />
export { connect } from "./client.js";
export type { Client, CreateLogOptions, ListLogsOptions } from "./client.js";
export type { CallOptions, FreshOptions } from "./arguments.js";
export type { AtomicPart } from "./atomic.js";
export type { Cursor } from "./cursors.js";
export type { AppendResult, Bytes, Entry, Header, NewEntry, Position } from "./entries.js";
export type { LinkOptions } from "./links.js";
export type { Log, LogInfo } from "./log.js";
export type { ConnectOptions } from "./nodes.js";
export type { DeletedLog, PrefixEntry, PrefixPage, PrefixTrim } from "./prefix-page.js";
export type { PrefixReader, ReadPrefixOptions } from "./prefix-reader.js";
export type { Reader, ReadOptions } from "./reader.js";
export type { SaveSnapshotOptions, Snapshot, SnapshotSource } from "./snapshots.js";
export type { Writer, WriterOptions } from "./writer.js";
export {
  DataLossError,
  DeletedError,
  ExistsError,
  FencedError,
  NotFoundError,
  RefusedError,
  TailMismatchError,
  TrimmedError,
  UnavailableError,
  UnknownOutcomeError,
  WpdError,
} from "./errors.js";
