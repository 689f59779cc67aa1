// Calls about topics. Names are written as those of logs: with a slash where Kafka has two dots.

import type { Counts, Entry } from "./entries";
import type { Hold, Log, LogConfig } from "./logs";
import type { Change, Release } from "./preview";
import { call } from "./transport";

/** Without a value, a change returns the setting to wpd's default. */
export interface Setting {
  name: string;
  value?: string;
  /** The value is from the cluster's defaults. In a change: return to the default that the topic was created with. */
  inherited?: boolean;
}

export interface Topic {
  name: string;
  kafkaName: string;
  id: string;
  partitions: number;
  config?: LogConfig;
  configVersion: string;
  /** Those that are set. */
  settings: Setting[];
  createdMicros: string;
  importing: boolean;
  importSource: string;
  /** The name is empty if the source is hidden from the caller. */
  forkOf?: { name: string; id: string; deleted: boolean };
}

export interface Partition extends Pick<Log, "firstLsn" | "tailLsn" | "bytes" | "writer" | "cleaning" | "tailUnconfirmed"> {
  log: string;
  lowestHold?: Hold;
}

export interface SettingInfo {
  name: string;
  default: string;
  help: string;
  unlisted: boolean;
}

/** The place before a record, in the order of append time, partition and LSN. LSN 0 stands for the time alone. */
export interface Position {
  timeMicros: string;
  partition: number;
  lsn: string;
}

export type TopicRecord = Entry & Position;

export interface Range {
  partition: number;
  from: string;
  to: string;
}

/** BrowseQuery and BrowsePage of package console describe the fields. */
export interface RecordsQuery {
  partition?: number;
  key?: string;
  where?: string;
  backward?: boolean;
  at?: Position;
  since?: { lsn: string }[];
  rest?: Range[];
  cutoff?: Position;
  incarnation?: string;
}

export interface RecordsPage {
  records: TopicRecord[];
  cutoff?: Position;
  rest?: Range[];
  gaps?: (Range & { lost: boolean })[];
  ends?: { lsn: string }[];
  undecided: number;
  /** A partition may have acknowledged records beyond its end. */
  unconfirmed?: boolean;
  counts: Counts<number>;
  warnings?: string[];
  incarnation?: string;
}

export const offsetAt = (lsn: string) => String(BigInt(lsn) - 1n);

const topics = "wpd.log.v1.TopicService/";

export const getTopic = (name: string, signal?: AbortSignal) =>
  call<{ topic: Topic; partitions: Partition[] }>(topics + "GetTopic", { name }, { signal });

export const describeSettings = (signal: AbortSignal) => call<SettingInfo[]>("console/TopicSettings", {}, { signal });

export const readRecords = (topic: string, id: string, query: RecordsQuery, signal: AbortSignal) =>
  call<RecordsPage>("console/TopicRecords", { topic, id, ...query }, { signal });

/** The view has the cluster's defaults. The confirmation adds the fields name, partitions and settings. */
export const topicCreation: Change<{ defaults: Setting[] }> = { method: topics + "CreateTopic", request: {} };

/** Fails if the topic has changed since it was read. */
export const topicConfiguration = ({ name, id, configVersion }: Topic, settings: Setting[]): Change<Release> => ({
  method: topics + "ConfigureTopic",
  request: { name, id, configVersion, settings },
});

/** The confirmation adds the field partitions. */
export const topicGrowth = (name: string): Change<Topic> => ({ method: topics + "GrowTopic", request: { name } });

export const topicDeletion = ({ name, id }: Topic, erase: boolean): Change<Release> => ({
  method: topics + "DeleteTopic",
  request: { name, id, erase },
});

export const forkTopic = (source: Topic, fork: { name: string; atMicros?: bigint; groups: { from: string; to: string }[] }) =>
  call<{ warnings: string[] }>("wpd.log.v1.TopicForkService/ForkTopic", { source: source.name, sourceId: source.id, ...fork });
