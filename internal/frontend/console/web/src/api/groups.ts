// Calls about one Kafka consumer group. The messages are those of rpc/proto/wpd/log/v1/group.proto.

import type { Group } from "./consumers";
import type { Change } from "./preview";
import { call } from "./transport";

export interface GroupDetails extends Pick<Group, "name" | "state" | "hiddenTopics"> {
  type: string;
  protocolType: string;
  /** The assignor. */
  protocol: string;
  generation: number;
  coordinator: string;
  expiresMicros: string;
  topics: GroupTopic[];
  members: { id: string; instanceId: string; clientId: string; host: string }[];
}

export interface GroupTopic extends Pick<Group, "lag" | "trimmed" | "unanswered" | "uncommitted"> {
  /** In Kafka's form. */
  name: string;
  partitions: GroupPartition[];
  /** A lag of -1 is not known. */
  history?: { endMicros: string; stepMicros: string; lags: string[] };
}

export interface GroupPartition {
  partition: number;
  /** Absent: none is committed. */
  offset?: string;
  firstOffset: string;
  /** Absent: the partition did not answer. */
  endOffset?: string;
  lag: string;
  /** An index of members. */
  member?: number;
}

export interface OffsetChange {
  topic: string;
  partition: number;
  from?: string;
  to: string;
  logId: string;
}

export type ResetTarget = { earliest: true } | { latest: true } | { offset: bigint } | { timeMicros: bigint };

const groups = "wpd.log.v1.GroupService/";

export const getGroup = async (name: string, signal: AbortSignal) =>
  (await call<{ group: GroupDetails }>(groups + "GetGroup", { name, history: true }, { signal })).group;

export const previewReset = async (name: string, topics: { topic: string; partitions: number[] }[], to: ResetTarget) =>
  (await call<{ changes: OffsetChange[] }>(groups + "ResetGroup", { name, topics, ...to, dryRun: true })).changes;

/** Fails, and changes nothing, if the preview no longer holds. */
export const applyReset = (name: string, changes: OffsetChange[]) =>
  call(groups + "ResetGroup", { name, previewed: { changes } });

export const groupDeletion = (name: string): Change<{ topics: string[]; hiddenTopics: number }> => ({
  method: groups + "DeleteGroup",
  request: { name },
});
