// A log's configuration as the text of a form.

import { usesJournal, type Log, type LogConfig } from "../../api/logs";
import { moment, size } from "../../lib/format";
import type { Flags } from "../../lib/shell";
import { durationText, parseDuration, parseSize, sizeText } from "../../lib/units";

/** Except for chain, the keys are the CLI's flags. */
export type ConfigForm = Record<
  "retention-age" | "retention-bytes" | "durability" | "entry-bytes-max" | "zone" | "content-type" | "chain" | "producer-expiry",
  string
>;

export function formOf(config?: LogConfig): ConfigForm {
  return {
    "retention-age": durationText(config?.retentionAgeMicros ?? "0"),
    "retention-bytes": sizeText(config?.retentionBytes ?? "0"),
    durability: usesJournal(config) ? "journal" : "bucket",
    "entry-bytes-max": sizeText(String(config?.entryBytesMax ?? 0)),
    zone: config?.zone ?? "",
    "content-type": config?.contentType ?? "",
    chain: config?.dedicated ? "dedicated" : "shared",
    "producer-expiry": durationText(config?.producerExpiryMicros ?? "0"),
  };
}

export function parseForm(form: ConfigForm): LogConfig {
  const entryBytesMax = Number(parseSize("Entry limit", form["entry-bytes-max"]));
  if (entryBytesMax > 8 << 20) throw new Error(`Entry limit is "${form["entry-bytes-max"]}"; want at most 8MiB.`);
  return {
    retentionAgeMicros: String(parseDuration("Retention age", form["retention-age"])),
    retentionBytes: String(parseSize("Retention size", form["retention-bytes"])),
    durability: form.durability === "journal" ? "DURABILITY_JOURNAL" : "DURABILITY_UNSPECIFIED",
    entryBytesMax,
    zone: form.zone,
    contentType: form["content-type"].trim(),
    dedicated: form.chain === "dedicated",
    producerExpiryMicros: String(parseDuration("Producer expiry", form["producer-expiry"])),
  };
}

/** The flags of wpd log create or wpd log set that make the same change. */
export function changedFlags(before: ConfigForm, after: ConfigForm): Flags {
  const flags: Flags = {};
  for (const key of Object.keys(after) as (keyof ConfigForm)[]) {
    if (after[key] === before[key]) continue;
    if (key === "chain") flags[after.chain === "dedicated" ? "dedicated" : "dedicated=false"] = true;
    else flags[key] = key === "zone" || key === "content-type" ? [after[key]] : after[key].replaceAll(" ", "") || "0";
  }
  return flags;
}

/** When a stream that was created over HTTP is deleted. Empty: never. */
export function expiryText({ expiresAtMicros, ttlMicros }: Log): string {
  if (expiresAtMicros !== "0") return `at ${moment(expiresAtMicros)}`;
  return ttlMicros === "0" ? "" : `after ${durationText(ttlMicros)} without use`;
}

export function retentionText(config?: LogConfig): string {
  const { retentionAgeMicros = "0", retentionBytes = "0" } = config ?? {};
  return (
    [durationText(retentionAgeMicros), retentionBytes !== "0" && size(retentionBytes)].filter(Boolean).join(", ") || "no limit"
  );
}
