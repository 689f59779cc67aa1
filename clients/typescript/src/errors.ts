import { checkInteger } from "./arguments.js";

/** The base of the library's errors. A wrong argument is a TypeError or a RangeError instead. */
export class WpdError extends Error {
  override name = "WpdError";
}

/** The call has changed nothing, and never will. */
export class RefusedError extends WpdError {
  override name = "RefusedError";
  /** The node's reason, such as "LIMIT" or "NOT_ALLOWED", or the library's: "BUFFER_FULL", "STOPPED" or "CLOSED". */
  readonly reason: string;

  constructor(message: string, reason = "UNSPECIFIED", options?: ErrorOptions) {
    super(message, options);
    this.reason = reason;
  }
}

/** No log, cursor, snapshot or subscription has that name. */
export class NotFoundError extends RefusedError {
  override name = "NotFoundError";
  override readonly reason: string = "NOT_FOUND";
}

/** A log has that name already. */
export class ExistsError extends RefusedError {
  override name = "ExistsError";
  override readonly reason: string = "EXISTS";
}

/** The log was deleted. A new log with its name is another log. */
export class DeletedError extends RefusedError {
  override name = "DeletedError";
  override readonly reason: string = "DELETED";
}

/** A newer writer, or a newer reader of the cursor, has taken over. */
export class FencedError extends RefusedError {
  override name = "FencedError";
  override readonly reason: string = "FENCED";
}

/** The log's tail is not where a conditional append expected it. */
export class TailMismatchError extends RefusedError {
  override name = "TailMismatchError";
  /** Where the tail was. */
  readonly tail: bigint;

  constructor(message: string, tail: bigint) {
    super(message, "TAIL");
    this.tail = tail;
  }
}

/** A trim or retention has removed the entries. */
export class TrimmedError extends RefusedError {
  override name = "TrimmedError";
  /** The first LSN that is left. */
  readonly firstLsn: bigint;
  /** For the read of a prefix, the position after the trimmed entries. */
  readonly resume: string | undefined;

  constructor(message: string, firstLsn: bigint, resume?: string) {
    super(message, "TRIMMED");
    this.firstLsn = firstLsn;
    this.resume = resume;
  }
}

/** The call may have taken effect, or may do so later. To repeat an append may store it twice. */
export class UnknownOutcomeError extends WpdError {
  override name = "UnknownOutcomeError";
}

/** No node has served the call, and it has changed nothing. It is safe to repeat. */
export class UnavailableError extends WpdError {
  override name = "UnavailableError";
}

/** The acknowledged entries [fromLsn, toLsn) cannot be read. For a damaged snapshot, both are 0. */
export class DataLossError extends WpdError {
  override name = "DataLossError";
  readonly fromLsn: bigint;
  readonly toLsn: bigint;
  /** For the read of a prefix, the position after the lost entries. */
  readonly resume: string | undefined;

  constructor(message: string, fromLsn: bigint, toLsn: bigint, resume?: string) {
    super(message);
    this.fromLsn = fromLsn;
    this.toLsn = toLsn;
    this.resume = resume;
  }
}

/** A handler of Client.work throws it to get its entry again after a delay of up to 30 days. That counts as a failed attempt. */
export class RetryAfter extends Error {
  override name = "RetryAfter";
  readonly delayMs: number;

  constructor(delayMs: number, message = "the handler has asked for a later attempt", options?: ErrorOptions) {
    super(message, options);
    this.delayMs = checkInteger("delayMs", typeof delayMs === "number" ? Math.ceil(delayMs) : delayMs, 0, 30 * 86_400_000);
  }
}
