import { sentence } from "../lib/sentence";

/** The fields of wpd.log.v1.Error that the console uses. */
export interface ErrorDetail {
  reason?: string;
  message?: string;
  what?: string;
  from?: string;
  to?: string;
}

function messageOf(status: number, { reason, what, message }: ErrorDetail): string {
  if (reason === "ERROR_REASON_STALE" && what?.startsWith("config version")) {
    return "The settings were changed elsewhere in the meantime, so nothing was saved. Close this dialog, and open it again.";
  }
  return message ? sentence(message) : `The node answered with status ${status}.`;
}

export class ApiError extends Error {
  /** Without the prefix ERROR_REASON_. Empty if the node gave none. */
  readonly reason: string;

  /** The status is 0 if no answer arrived. */
  constructor(
    readonly status: number,
    readonly detail: ErrorDetail,
  ) {
    super(messageOf(status, detail));
    this.reason = detail.reason?.replace(/^ERROR_REASON_(UNSPECIFIED)?/, "") ?? "";
  }
}

export const silence = () => new ApiError(0, { message: "The node does not answer." });

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

export function hasReason(error: unknown, ...reasons: string[]): boolean {
  return error instanceof ApiError && reasons.includes(error.reason);
}

export function isOffline(error: unknown): boolean {
  return error instanceof ApiError && error.status === 0;
}

/** Whether a change may have been made although its call failed. */
export function isUncertain(error: unknown): boolean {
  const refused = error instanceof ApiError && error.status >= 400 && error.status < 500;
  return hasReason(error, "UNCERTAIN", "MOVED") || (hasReason(error, "") && !refused);
}

/** Whether the same read may succeed later. */
export function isTemporary(error: unknown): boolean {
  return (
    isUncertain(error) || hasReason(error, "UNAVAILABLE", "CLOSING", "LAG") || (error instanceof ApiError && error.status === 429)
  );
}
