// Appending and reading. Bytes are base64.

import { call, stream } from "./transport";

export interface Header {
  key: string;
  value: string;
  binaryKey?: string;
}

export interface Entry {
  /** Only in a page of a whole topic. */
  partition?: number;
  lsn: string;
  timeMicros: string;
  headers: Header[];
  data: string;
  /** If above 0, the entry stands for a large value of this size, and has no data. */
  valueBytes?: string;
}

export type Start =
  | { from: "READ_FROM_EARLIEST" }
  | { from: "READ_FROM_LSN" | "READ_FROM_LAST"; value: bigint }
  | { from: "READ_FROM_TIME"; timeMicros: bigint };

/** An LSN can be given out again, as after a recovery. With these, a node refuses a position that is no longer valid. */
export interface Origin {
  incarnation?: string | undefined;
  history?: string | undefined;
}

export type ReadRequest = Start & {
  logId: string;
  where?: string;
  toLsn?: bigint;
  limit?: number;
  follow?: boolean;
  origin?: Origin | undefined;
};

export const countNames = ["scanned", "matched", "missingField", "notJson", "failed"] as const;
export type Counts<T> = Record<(typeof countNames)[number], T>;

/** The first response has no entries, and tells where the read starts. */
export interface ReadResponse extends Origin {
  entries: Entry[];
  nextLsn: string;
  tailLsn: string;
  /** Of the whole call so far. Only with a filter. */
  counts?: Counts<string>;
  /** Likely mistakes in the filter, judged by the whole call so far. */
  warnings?: string[];
  /** The log is closed, and this is a follower's last response. */
  closed?: boolean;
}

/**
 * A page is a range of what is stored, and no table. It ends before an open transaction, and is also read in an outage.
 * The page's header has the confirmed tail, or says that there is none.
 */
const asStored = { level: { allowStale: true }, strict: false };

export function readEntries({ origin, ...request }: ReadRequest, signal: AbortSignal): AsyncIterable<ReadResponse> {
  const name = request.where ? "FilterService/FilterEntries" : "EntryService/ReadEntries";
  const level = { ...asStored.level, ...origin };
  return stream<ReadResponse>(
    `wpd.log.v1.${name}`,
    { ...request, ...asStored, level, where: request.where || undefined },
    signal,
  );
}

/** Returns the LSN at which such a read ends. */
export async function getReadableEnd(logId: string, signal: AbortSignal): Promise<bigint> {
  const request = { logId, level: { ...asStored.level, stable: true } };
  return BigInt((await call<{ tailLsn: string }>("wpd.log.v1.LogService/GetTail", request, { signal })).tailLsn);
}

export const appendEntry = (logId: string, data: string, headers: Header[]) =>
  call<{ fromLsn: string }>("wpd.log.v1.EntryService/AppendEntries", { logId, entries: [{ data, headers }] });
