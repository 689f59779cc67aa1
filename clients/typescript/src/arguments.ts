// Checks of arguments. They are made at run time too, because JavaScript programs have no compiler that does it.
import { inspect, types } from "node:util";

export interface CallOptions {
  /** Ends the call with the signal's reason, or with an UnknownOutcomeError if the call may have taken effect. */
  signal?: AbortSignal | undefined;
}

export function wrongType(name: string, want: string, value: unknown): TypeError {
  const shown = inspect(value, { depth: 0, maxStringLength: 40, maxArrayLength: 3, breakLength: Infinity });
  return new TypeError(`${name} must be ${want}, but is ${shown}`);
}

/** Checks that an object has no other fields than the known ones, so that a misspelt one is not ignored. */
export function checkFields(name: string, object: unknown, known: readonly string[]): void {
  const isPlain = typeof object === "object" && object !== null && !Array.isArray(object) && !(object instanceof AbortSignal);
  if (!isPlain) throw wrongType(name, `an object with the fields ${known.join(", ")}`, object);
  for (const field in object) {
    if (!known.includes(field)) throw new TypeError(`${name} has the unknown field "${field}"; the fields are ${known.join(", ")}`);
  }
}

/** Checks the options of a call, which always include `signal`. */
export function checkOptions(options: CallOptions, ...known: string[]): void {
  checkFields("options", options, [...known, "signal"]);
  const signal: unknown = options.signal;
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw wrongType("signal", "an AbortSignal", signal);
}

/** Checks an LSN, an id or a term. */
export function checkUint64(name: string, value: unknown, min = 1n): bigint {
  if (typeof value !== "bigint") throw wrongType(name, "a bigint, such as 1n", value);
  if (value < min || value >= 2n ** 64n) throw new RangeError(`${name} must be from ${min} to 2^64-1, but is ${value}`);
  return value;
}

export function checkInteger(name: string, value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value !== "number") throw wrongType(name, "a number", value);
  const fits = Number.isInteger(value) && value >= min && value <= max;
  if (!fits) throw new RangeError(`${name} must be an integer from ${min} to ${max}, but is ${value}`);
  return value;
}

/** The option of the calls that return all that was acknowledged before them, or fail. */
export interface FreshOptions extends CallOptions {
  /** `false` accepts what the node knows, which may be older. */
  linearizable?: boolean | undefined;
}

export function checkFlag(name: string, value: unknown, ifAbsent = false): boolean {
  if (value !== undefined && typeof value !== "boolean") throw wrongType(name, "true or false", value);
  return value ?? ifAbsent;
}

/** Refuses a lone surrogate too, because its UTF-8 would be that of U+FFFD. */
export function checkString(name: string, value: unknown): string {
  if (typeof value !== "string") throw wrongType(name, "a string", value);
  if (!value.isWellFormed()) {
    throw new TypeError(`${name} has half of a surrogate pair, which UTF-8 cannot encode; split text between characters, or split its bytes`);
  }
  return value;
}

/** Checks the name of a log, a producer or a cursor. The node checks its characters. */
export function checkName(name: string, value: unknown): string {
  const text = checkString(name, value);
  const bytes = Buffer.byteLength(text);
  if (bytes < 1 || bytes > 255) throw new RangeError(`${name} must have 1 to 255 bytes, but has ${bytes}`);
  return text;
}

/** Returns a time as microseconds since 1970, and at least 1, because 0 would mean none. */
export function checkTime(name: string, value: unknown): bigint {
  if (!types.isDate(value) || Number.isNaN(value.getTime())) throw wrongType(name, "a valid Date", value);
  return value.getTime() > 0 ? BigInt(value.getTime()) * 1000n : 1n;
}

export function checkList(name: string, value: unknown, max: number): void {
  if (!Array.isArray(value)) throw wrongType(name, "an array", value);
  if (value.length < 1 || value.length > max) throw new RangeError(`${name} must have 1 to ${max} items, but has ${value.length}`);
}

/** Returns the same memory as a Buffer. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Returns bytes without copying them, or a string as UTF-8. */
export function checkBytes(name: string, value: unknown): Buffer {
  if (value instanceof Uint8Array) return asBuffer(value);
  if (typeof value === "string") return Buffer.from(checkString(name, value));
  throw wrongType(name, "a string or a Uint8Array", value);
}
