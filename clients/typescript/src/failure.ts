import { status, type StatusObject } from "@grpc/grpc-js";
import * as errors from "./errors.js";
import { Error as Details, ErrorReason } from "./generated/wpd/log/v1/error.js";

type End = Pick<StatusObject, "code" | "details"> & Partial<StatusObject>;

const temporaryCodes = [status.UNAVAILABLE, status.UNKNOWN, status.INTERNAL, status.CANCELLED, status.DEADLINE_EXCEEDED];
const unknownReasons = ["UNSPECIFIED", "UNCERTAIN", "MOVED", "STORED"];
const redirectReasons = ["MOVED", "ELSEWHERE"];

/** What to do about errors of TLS, which only their text tells apart. */
const tlsAdvice: [RegExp, string][] = [
  [/requires TLS/, "connect with the option tls"],
  [/altnames/, "connect to a name that the node's certificate has, or give it as tls.serverName"],
  [/unable to (verify|get)|self.signed cert|certificate signature/, "give the authority that has signed the node's certificate as tls.ca"],
  [/wrong version number/, "if the node has no TLS, connect without the option tls"],
];

/** The end of one attempt of a call at one node. Users get it only as the cause of another error. */
export class Failure extends Error {
  readonly code: status;
  readonly details: Details;
  /** As in the trailer wpd-reason. It is UNSPECIFIED if the error is from gRPC or a proxy, or has a newer reason. */
  readonly reason: string;
  /** The same call may succeed later, or at another node. */
  temporary: boolean;
  /** The attempt may have taken effect. */
  inDoubt: boolean;
  readonly #text: string;

  /** `given` is an error that came inside a response. */
  constructor(address: string, end: End, given = Details.create()) {
    const encoded = end.metadata?.get("wpd-error-bin")[0];
    const details = Buffer.isBuffer(encoded) ? Details.decode(encoded) : given;
    super(`${address}: ${details.message || describe(end)}`);
    this.code = end.code;
    this.details = details;
    this.reason = reasonOf(details, end.code);
    this.#text = details.message || this.message;
    this.inDoubt = unknownReasons.includes(this.reason);

    // grpc-js reports so that a node has closed the connection for too many pings.
    const closedForPings = end.code === status.RESOURCE_EXHAUSTED && end.details.includes("excess pings");
    this.temporary = temporaryCodes.includes(end.code) || redirectReasons.includes(this.reason) || closedForPings;
  }

  /** Returns the user's error for a call that has changed nothing. `what` names the call. */
  toError(what: string): errors.WpdError {
    const message = `${what}: ${this.#text}`;
    switch (this.reason) {
      case "NOT_FOUND":
        return new errors.NotFoundError(message);
      case "EXISTS":
        return new errors.ExistsError(message);
      case "DELETED":
        return new errors.DeletedError(message);
      case "FENCED":
        return new errors.FencedError(message);
      case "TAIL":
        return new errors.TailMismatchError(message, this.details.tail);
      case "TRIMMED": {
        const { first, resume } = this.details;
        if (!resume) return new errors.TrimmedError(message, first);
        return new errors.TrimmedError(`${message}; strict: false goes on after all trimmed entries`, first, resume);
      }
      case "DATA_LOSS": {
        const { from, to, resume, what } = this.details;
        if (!resume) return new errors.DataLossError(message, from, to, undefined);
        return new errors.DataLossError(`${message} (in log ${what})`, from, to, resume); // a read of a prefix has many logs
      }
      case "UNSPECIFIED":
        return new errors.UnavailableError(message, { cause: this });
      case "UNIMPLEMENTED":
        return new errors.RefusedError(`${message}; if the node runs an earlier release, upgrade it`, this.reason);
      default:
        return new errors.RefusedError(message, this.reason);
    }
  }
}

function describe({ code, details }: End): string {
  const text = `${status[code]}: ${details.replace(/\.? Resolution note: $/, "").trim()}`;
  const advice = tlsAdvice.find(([pattern]) => pattern.test(details));
  return advice ? `${text}; ${advice[1]}` : text;
}

function reasonOf(details: Details, code: status): string {
  if (code === status.UNIMPLEMENTED) return "UNIMPLEMENTED";
  const name = ErrorReason[details.reason] as string | undefined;
  return name?.replace("ERROR_REASON_", "") ?? "UNSPECIFIED";
}

/** Reports whether an error is a refusal with one of the reasons. */
export function isRefusal(error: unknown, ...reasons: string[]): error is errors.RefusedError {
  return error instanceof errors.RefusedError && reasons.includes(error.reason);
}

/** Returns the error for something that a node of 0.8.0 would get wrong without a word. */
export function earlierRelease(what: string, feature: string): errors.RefusedError {
  return new errors.RefusedError(`${what}: the node's release lacks ${feature}; upgrade the node`, "INVALID");
}

/** Returns the message of anything that can be thrown. */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Rethrows the error of a deletion, unless a repeat has found the thing gone, which an earlier attempt may have done. */
export function unlessGone(error: unknown): void {
  const gone = error instanceof errors.UnknownOutcomeError && isRefusal(error.cause, "NOT_FOUND", "DELETED");
  if (!gone) throw error;
}
