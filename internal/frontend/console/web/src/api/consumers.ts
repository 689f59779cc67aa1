// Calls about the cursors of all logs, and about Kafka consumer groups.

import type { Cursor } from "./logs";
import type { Change } from "./preview";
import { call } from "./transport";

export interface Consumer {
  log: string;
  logId: string;
  cursor: Cursor;
  /** False if the log did not tell its tail. */
  lagKnown: boolean;
  canReset: boolean;
}

export const listConsumers = (request: { query: string; offset: number; limit: number }, signal: AbortSignal) =>
  call<{ total: number; consumers: Consumer[] }>("console/Consumers", request, { signal });

export interface Group {
  name: string;
  state: "Empty" | "PreparingRebalance" | "CompletingRebalance" | "Reconciling" | "Stable";
  members: number;
  /** The first few of topicCount. */
  topics: string[];
  topicCount: number;
  /** Further topics, on which the user has no permission. The lag lacks them. */
  hiddenTopics: number;
  lag: string;
  /** Numbers of partitions. */
  trimmed: number;
  unanswered: number;
  uncommitted: number;
}

export const listGroups = (request: { query: string; topic?: string; offset: number; limit: number }, signal: AbortSignal) =>
  call<{ total: number; groups: Group[]; unavailable: string[] }>("console/Groups", request, { signal });

/** The confirmation adds the field to. */
export const cursorReset = (logId: string, name: string): Change<Cursor> => ({
  method: "wpd.log.v1.CursorService/SetCursor",
  request: { logId, name },
});
