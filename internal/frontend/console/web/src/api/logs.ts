// Calls about logs. The messages are those of rpc/proto/wpd/log/v1, with 64-bit numbers as strings.

import { call } from "./transport";

export interface LogConfig {
  entryBytesMax: number;
  dedicated: boolean;
  zone: string;
  retentionAgeMicros?: string;
  retentionBytes?: string;
  durability?: "DURABILITY_UNSPECIFIED" | "DURABILITY_JOURNAL";
  contentType?: string;
  /** Decided when the log is created. */
  encrypt?: boolean;
  /** Zero stands for a default. If it is absent, a change keeps the present settings. */
  compaction?: Compaction;
  producerExpiryMicros?: string;
}

export interface Compaction {
  enabled: boolean;
  tombstoneAgeMicros: string;
  minLagMicros: string;
  maxLagMicros: string;
  dirtyRatio: number;
}

export interface Hold {
  name: string;
  fromLsn: string;
}

export interface Log {
  name: string;
  id: string;
  config?: LogConfig;
  configVersion: string;
  generation: string;
  term: string;
  released: boolean;
  createdMicros: string;
  expiredMicros: string;
  firstLsn: string;
  tailLsn: string;
  bytes: string;
  trimmedBytes: string;
  writer: string;
  holds: Hold[];
  fallback: boolean;
  tailUnconfirmed?: boolean;
  lastAppendMicros: string;
  closed: boolean;
  importing: boolean;
  importSource: string;
  expiresAtMicros: string;
  ttlMicros: string;
  /** Of its topic; 0 unless that has several. */
  partitions: number;
  fork?: { source: string; sourceId: string; atLsn: string };
  /** How far compaction by key has got. Entries and bytes are those that it has kept before toLsn. */
  cleaning?: { toLsn: string; entries: string; bytes: string; timeMicros: string; uncleanedBytes: string };
  /** The newest last. Each includes the entries before nextLsn. */
  snapshots?: { nextLsn: string; bytes: string; timeMicros: string; metadata: string }[];
}

export interface Cursor {
  name: string;
  nextLsn: string;
  hold: boolean;
  updatedMicros: string;
  lag: string;
  trimmed: boolean;
}

export interface Producer {
  name: string;
  epoch: string;
  lastSequence: string;
  lastLsn: string;
  timeMicros: string;
}

export interface StoredRange {
  kind: "trimmed" | "cleaned" | "shared" | "compacted" | "fragments" | "journal" | "lost";
  fromLsn: string;
  toLsn: string;
  bytes: number;
}

export interface FoundLog {
  log: Log;
  /** If it is set, the log has only a name and an id. */
  error?: string;
  /** The log stands for all partitions of a topic. */
  topic?: boolean;
}

/** An upper bound if the count begins or ends within what the last cleaning kept. */
export function entryCount(
  { firstLsn, tailLsn, cleaning }: Pick<Log, "firstLsn" | "tailLsn" | "cleaning">,
  before = BigInt(tailLsn),
): bigint {
  const cleanedTo = BigInt(cleaning?.toLsn ?? 0);
  const removed = (cleanedTo < before ? cleanedTo : before) - BigInt(firstLsn) - BigInt(cleaning?.entries ?? 0);
  return before - BigInt(firstLsn) - (removed > 0n ? removed : 0n);
}

export const topicOf = (log: Log) => log.name.replace(/~\d+$/, "");
export const usesJournal = (config?: LogConfig) => config?.durability === "DURABILITY_JOURNAL";
export const takesJson = (log: Log) => /^application\/json\s*(;|$)/i.test(log.config?.contentType ?? "");

/** The most cursors or producers that one call returns. */
export const listMax = 1000;

const logs = "wpd.log.v1.LogService/";
const retention = "wpd.log.v1.RetentionService/";

export const searchLogs = (
  request: { query: string; writer?: string; topic?: string; topics?: boolean; sort: string; offset: number; limit: number },
  signal: AbortSignal,
) => call<{ total: number; logs: FoundLog[] }>("console/SearchLogs", request, { signal });

export const getLog = async (which: { name: string } | { id: string }, signal: AbortSignal) =>
  (await call<{ log: Log }>(logs + "GetLog", which, { signal })).log;

export const getStorage = async (log: string, signal: AbortSignal) =>
  (await call<{ ranges: StoredRange[] }>("console/GetStorage", { log }, { signal })).ranges;

export const listCursors = async (logId: string, signal: AbortSignal) =>
  (await call<{ cursors: Cursor[] }>("wpd.log.v1.CursorService/ListCursors", { logId }, { signal })).cursors;

export const listProducers = async (logId: string, signal: AbortSignal) =>
  (await call<{ producers: Producer[] }>(logs + "ListProducers", { logId }, { signal })).producers;

export const createLog = (name: string, config: LogConfig) => call(logs + "CreateLog", { name, config });

export const configureRequest = (log: Log, config: LogConfig) => ({ logId: log.id, configVersion: log.configVersion, config });

/** Fails if the configuration has changed since log was read. */
export const configureLog = (log: Log, config: LogConfig) => call(logs + "ConfigureLog", configureRequest(log, config));

export const deleteProducer = (logId: string, name: string) => call(logs + "DeleteProducer", { logId, name });
export const deleteLog = (logId: string, erase: boolean) => call(logs + "DeleteLog", { logId, erase });
export const trimLog = (logId: string, beforeLsn: bigint) => call(logs + "TrimLog", { logId, beforeLsn, keepInTrash: true });
export const trimLogByTime = (logId: string, beforeMicros: bigint) =>
  call(retention + "TrimLogByTime", { logId, beforeMicros, keepInTrash: true });
export const forkLog = (logId: string, name: string, atLsn?: bigint) =>
  call("wpd.log.v1.ForkService/ForkLog", { logId, name, atLsn });
export const setHold = (logId: string, name: string, fromLsn?: bigint) =>
  call(retention + "SetHold", { logId, hold: { name, fromLsn } });
export const releaseHold = (logId: string, name: string) => call(retention + "ReleaseHold", { logId, name });
