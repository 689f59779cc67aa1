import type { Entry } from "./entries.js";
import type { ReadPrefixResponse } from "./generated/wpd/log/v1/prefix.js";

export interface PrefixEntry extends Entry {
  /** The log's name. */
  log: string;
  /** A log that is created again under the name has another id, and begins at LSN 1. */
  logId: bigint;
}

/** A log that no longer exists. Another log may have its name by now. */
export interface DeletedLog {
  log: string;
  logId: bigint;
}

/** The entries [fromLsn, toLsn) of a log were trimmed before the reader got them. */
export interface PrefixTrim {
  log: string;
  logId: bigint;
  /** 0 if only the end of the unread entries is known. */
  fromLsn: bigint;
  toLsn: bigint;
}

/** A part of the read of a prefix. Apply it and store its position in one transaction. It may have no entries. */
export interface PrefixPage {
  entries: PrefixEntry[];
  /** A read from here returns exactly the entries after this page, except as its `mayRepeat` says. */
  position: string;
  /** Is set in one page. The reader then has all entries that were acknowledged when it began. */
  caughtUp: boolean;
  /** The logs that were deleted, or have expired, with entries that the reader has not had. */
  deletedLogs: DeletedLog[];
  /** The unread entries that were trimmed, where that does not cause a TrimmedError. */
  trimmed: PrefixTrim[];
  /** The position is too old for the node to tell whether unread entries were deleted or trimmed. */
  mayHaveMissed: boolean;
  /** The names of the logs whose entries in this page an earlier reader may have had. */
  mayRepeat: string[];
  /** With `strict: false`, the names of the logs in which compaction may have removed tombstones ahead of the reader. */
  missedDeletions: string[];
}

/** @internal Returns the page of a response, without its entries. */
export function emptyPageOf(response: ReadPrefixResponse): PrefixPage {
  const { position, caughtUp, deletedLogs, trimmed, mayHaveMissed, mayRepeat, missedDeletions } = response;
  return { entries: [], position, caughtUp, deletedLogs, trimmed, mayHaveMissed, mayRepeat, missedDeletions };
}

/** @internal Describes the entries that a page says are gone. It returns "" if there are none. */
export function describeMissed(page: PrefixPage): string {
  const names = (logs: { log: string }[]) => logs.map(({ log }) => log).join(", ");
  const missed: string[] = [];
  if (page.deletedLogs.length > 0) missed.push(`logs were deleted with unread entries: ${names(page.deletedLogs)}`);
  if (page.trimmed.length > 0) missed.push(`unread entries were trimmed in: ${names(page.trimmed)}`);
  if (page.mayHaveMissed) missed.push("the position is too old to tell whether unread entries were deleted or trimmed");
  return missed.join("; ");
}
