// Positions in a log as users type them, in the forms of the CLI's --from.

import type { Start } from "../api/entries";
import { parseDuration, parseLsn } from "./units";

const dateTime = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?) ?(Z|[+-]\d\d:\d\d)?)?$/;

/** Returns microseconds. A time without a zone is in the browser's. An error offers the alternatives too. */
export function parseTime(what: string, text: string, alternatives = "an LSN, "): bigint {
  if (/^-[\d.]+[a-z]+$/.test(text)) return BigInt(Date.now()) * 1000n - parseDuration(what, text.slice(1));
  const [, date = "", time = "00:00", zone = ""] = dateTime.exec(text) ?? [];
  const millis = date ? Date.parse(`${date}T${time}${zone}`) : NaN;
  // Date.parse takes February 30 for a day in March.
  if (Number.isNaN(millis) || !new Date(date).toISOString().startsWith(date)) {
    throw new Error(`${what} is "${text}"; want ${alternatives}a time such as 2026-01-31 15:04, or -5m for five minutes ago.`);
  }
  return BigInt(millis) * 1000n;
}

export function parseLsnOrTime(what: string, text: string): { lsn: bigint } | { micros: bigint } {
  return /^\d+$/.test(text) ? { lsn: parseLsn(what, text) } : { micros: parseTime(what, text) };
}

export function parseStart(text: string, what = "From"): Start {
  if (text === "earliest") return { from: "READ_FROM_EARLIEST" };
  if (/^-[1-9]\d{0,17}$/.test(text)) return { from: "READ_FROM_LAST", value: -BigInt(text) };
  const at = parseLsnOrTime(what, text);
  return "lsn" in at ? { from: "READ_FROM_LSN", value: at.lsn } : { from: "READ_FROM_TIME", timeMicros: at.micros };
}

/** Rewrites a date as UTC, so that a link or a command means the same in any zone. Other text stays. */
export function withZone(text: string): string {
  try {
    return dateTime.test(text) ? new Date(Number(parseTime("", text) / 1000n)).toISOString().replace(".000", "") : text;
  } catch {
    return text; // its reader reports what is wrong
  }
}
