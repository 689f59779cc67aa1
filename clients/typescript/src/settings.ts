// A log's settings as users see them, and their conversion from and to messages.
import { checkFields, checkFlag, checkInteger, checkString, wrongType } from "./arguments.js";
import * as wire from "./generated/wpd/log/v1/log.js";

/** The settings of compaction by key, which docs/use/compaction.md explains. 0 stands for the default. */
export type Compaction = Partial<Record<"tombstoneAgeMs" | "minLagMs" | "maxLagMs" | "dirtyRatio", number | undefined>>;

/** A log's settings. 0 stands for the default, or for no limit. */
export interface LogConfig {
  /** The size of the largest entry, with its headers. The default is 1 MiB. */
  maxEntryBytes: number;
  /** Entries are removed at this age. */
  retentionAgeMs: number;
  /** The oldest entries are removed when the log has more stored bytes than this. */
  retentionBytes: number;
  /** The media type under which the HTTP API serves the log, such as "application/json". */
  contentType: string;
  /** The log is deleted after so long without an append or a read. It must be whole seconds. */
  ttlMs: number;
  /** Removes each entry that is followed by one with the same key. */
  compaction: boolean | Compaction;
  /** Where an entry is when its append resolves. The default is "bucket". */
  durability: "bucket" | "journal";
  /** Is decided when the log is created. */
  encrypt: boolean;
}

export type LogSettings = { [Name in keyof LogConfig]?: LogConfig[Name] | undefined };

export const settingNames = ["maxEntryBytes", "retentionAgeMs", "retentionBytes", "contentType", "ttlMs", "compaction", "durability", "encrypt"];

const durabilities = { bucket: wire.Durability.DURABILITY_UNSPECIFIED, journal: wire.Durability.DURABILITY_JOURNAL };

const toMicros = (name: string, ms: unknown) => BigInt(checkInteger(name, ms, 0)) * 1000n;
const toMs = (micros = 0n) => Number(micros / 1000n);

/** Checks settings. The result has only those that are given. */
export function encodeSettings(settings: LogSettings): wire.DeepPartial<wire.LogConfig> {
  const { maxEntryBytes, retentionAgeMs, retentionBytes, contentType, ttlMs, compaction, durability, encrypt } = settings;
  const config: wire.DeepPartial<wire.LogConfig> = {};
  if (maxEntryBytes !== undefined) config.entryBytesMax = checkInteger("maxEntryBytes", maxEntryBytes, 0, 8 << 20);
  if (retentionAgeMs !== undefined) config.retentionAgeMicros = toMicros("retentionAgeMs", retentionAgeMs);
  if (retentionBytes !== undefined) config.retentionBytes = BigInt(checkInteger("retentionBytes", retentionBytes, 0));
  if (contentType !== undefined) config.contentType = checkString("contentType", contentType);
  if (ttlMs !== undefined) config.ttlMicros = toMicros("ttlMs", ttlMs);
  if (compaction !== undefined) config.compaction = encodeCompaction(compaction);
  if (encrypt !== undefined) config.encrypt = checkFlag("encrypt", encrypt);
  if (durability === undefined) return config;
  if (!Object.hasOwn(durabilities, durability)) throw wrongType("durability", `"bucket" or "journal"`, durability);
  return { ...config, durability: durabilities[durability] };
}

function encodeCompaction(compaction: boolean | Compaction): Partial<wire.Compaction> {
  if (typeof compaction === "boolean") return { enabled: compaction };
  checkFields("compaction", compaction, ["tombstoneAgeMs", "minLagMs", "maxLagMs", "dirtyRatio"]);
  const { tombstoneAgeMs = 0, minLagMs = 0, maxLagMs = 0, dirtyRatio = 0 } = compaction;
  if (!Number.isFinite(dirtyRatio)) throw wrongType("dirtyRatio", "a number", dirtyRatio);
  const lags = { minLagMicros: toMicros("minLagMs", minLagMs), maxLagMicros: toMicros("maxLagMs", maxLagMs) };
  return { enabled: true, tombstoneAgeMicros: toMicros("tombstoneAgeMs", tombstoneAgeMs), ...lags, dirtyRatio };
}

export function decodeSettings({ config = wire.LogConfig.create(), ttlMicros }: wire.Log): LogConfig {
  const { enabled, tombstoneAgeMicros, minLagMicros, maxLagMicros, dirtyRatio } = config.compaction ?? wire.Compaction.create();
  return {
    maxEntryBytes: config.entryBytesMax,
    retentionAgeMs: toMs(config.retentionAgeMicros),
    retentionBytes: Number(config.retentionBytes ?? 0n),
    contentType: config.contentType,
    ttlMs: toMs(ttlMicros),
    compaction: enabled && { tombstoneAgeMs: toMs(tombstoneAgeMicros), minLagMs: toMs(minLagMicros), maxLagMs: toMs(maxLagMicros), dirtyRatio },
    durability: config.durability === durabilities.journal ? "journal" : "bucket",
    encrypt: config.encrypt,
  };
}
