// Calls about logs. The messages are those of rpc/proto/wpd/log/v1, with 64-bit numbers as strings.

import type { Change, Release } from "./preview";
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
  fork?: { source: string; sourceId: string; atLsn: string; sharedBytes: string };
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
/** With what it shares with the source of a fork or a restore. */
export const storedBytes = ({ bytes, fork }: Pick<Log, "bytes" | "fork">) => BigInt(bytes) + BigInt(fork?.sharedBytes ?? 0);
/** Only a restore from the trash gives a fork the name of its source. */
export const isRestored = ({ name, fork }: Pick<Log, "name" | "fork">) => fork?.source === name;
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

export const getLog = (which: { name: string } | { id: string }, signal: AbortSignal) =>
  call<Log>("console/GetLog", which, { signal });

export const getStorage = async (log: string, signal: AbortSignal) =>
  (await call<{ ranges: StoredRange[] }>("console/GetStorage", { log }, { signal })).ranges;

export const listCursors = async (logId: string, signal: AbortSignal) =>
  (await call<{ cursors: Cursor[] }>("wpd.log.v1.CursorService/ListCursors", { logId }, { signal })).cursors;

export const listProducers = async (logId: string, signal: AbortSignal) =>
  (await call<{ producers: Producer[] }>(logs + "ListProducers", { logId }, { signal })).producers;

export const createLog = (name: string, config: LogConfig) => call(logs + "CreateLog", { name, config });

/** Fails if the configuration has changed since log was read. */
export const configuration = (log: Log, config: LogConfig): Change<Release> => ({
  method: logs + "ConfigureLog",
  request: { logId: log.id, configVersion: log.configVersion, config },
});

export const logDeletion = (logId: string, erase: boolean): Change<Release> => ({
  method: logs + "DeleteLog",
  request: { logId, erase },
});

export const trim = (logId: string, at: { lsn: bigint } | { micros: bigint }): Change<Release> =>
  "lsn" in at
    ? { method: logs + "TrimLog", request: { logId, beforeLsn: String(at.lsn), keepInTrash: true } }
    : { method: retention + "TrimLogByTime", request: { logId, beforeMicros: String(at.micros), keepInTrash: true } };

export const producerDeletion = (logId: string, name: string): Change<Producer> => ({
  method: logs + "DeleteProducer",
  request: { logId, name },
});

/** The view is the hold of that name, if there is one. */
export const holdSetting = (logId: string, name: string): Change<Hold> => ({
  method: retention + "SetHold",
  request: { logId, hold: { name } },
});

export const holdRelease = (logId: string, name: string): Change<Hold> => ({
  method: retention + "ReleaseHold",
  request: { logId, name },
});

export const forkLog = (logId: string, name: string, atLsn?: bigint) =>
  call("wpd.log.v1.ForkService/ForkLog", { logId, name, atLsn });
