/// <reference types="node" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />
export { connect } from "./client.js";
export type { Client, CreateLogOptions, ListLogsOptions } from "./client.js";
export type { CallOptions, FreshOptions } from "./arguments.js";
export type { AtomicOptions, AtomicPart } from "./atomic.js";
export type { AppendIfOptions } from "./conditional.js";
export type { Cursor } from "./cursors.js";
export type { AppendResult, Bytes, Entry, Header, NewEntry, Position, Start } from "./entries.js";
export type { LinkOptions } from "./links.js";
export type { Log, LogInfo } from "./log.js";
export type { ConnectOptions } from "./nodes.js";
export type { DeletedLog, PrefixEntry, PrefixPage, PrefixReader, PrefixTrim, ReadPrefixOptions } from "./prefix-reader.js";
export type { Reader, ReadOptions } from "./reader.js";
export type { Compaction, LogConfig, LogSettings } from "./settings.js";
export type { SaveSnapshotOptions, Snapshot } from "./snapshots.js";
export type { Handler, Job, WorkOptions } from "./subscription.js";
export type { Source, Source as SnapshotSource } from "./transfers.js";
export type { AppendValueOptions } from "./values.js";
export type { Writer, WriterOptions } from "./writer.js";
export * from "./errors.js";
