// A topic's settings as the text of a form. Only what the user changes is sent.

import type { Setting, SettingInfo } from "../../api/topics";
import type { Flags } from "../../lib/shell";
import { durationText, parseDuration, parseSize, sizeText } from "../../lib/units";

export const partitionsMax = 1024;
const never = "9223372036854775807";

interface FieldSpec {
  name: string;
  label: string;
  hint: string;
  placeholder?: string;
  /** The first is the default. */
  options?: string[];
  /** The field is shown only if the cleanup policy has this. */
  policy?: "delete" | "compact";
}

const noLimit = "no limit";
const policy = "cleanup.policy";

const fields: FieldSpec[] = [
  {
    name: policy,
    label: "Cleanup",
    options: ["delete", "compact", "compact,delete"],
    hint: "Compact keeps each key's last record",
  },
  { name: "wpd.durability", label: "Durability", options: ["bucket", "journal"], hint: "What an acknowledgement rests on" },
  { name: "retention.ms", label: "Retention age", policy: "delete", placeholder: noLimit, hint: "For example 12h or 7d" },
  {
    name: "retention.bytes",
    label: "Retention size",
    policy: "delete",
    placeholder: noLimit,
    hint: "Of each partition, for example 10GiB",
  },
  {
    name: "delete.retention.ms",
    label: "Tombstone age",
    policy: "compact",
    placeholder: "1d",
    hint: "Counted from its first cleaning",
  },
  {
    name: "min.cleanable.dirty.ratio",
    label: "Dirty ratio",
    policy: "compact",
    placeholder: "0.5",
    hint: "This uncleaned share starts a cleaning",
  },
  {
    name: "min.compaction.lag.ms",
    label: "Minimum lag",
    policy: "compact",
    placeholder: "none",
    hint: "Younger records are not cleaned",
  },
  {
    name: "max.compaction.lag.ms",
    label: "Maximum lag",
    policy: "compact",
    placeholder: noLimit,
    hint: "A record this old starts a cleaning",
  },
];

export const hasField = (name: string) => fields.some((field) => field.name === name);

/** The fields by their settings' names. "other" has the remaining settings, as lines of NAME=VALUE. */
export type Form = Record<string, string>;

export const fieldsOf = (form: Form) => fields.filter((field) => !field.policy || form[policy]?.includes(field.policy));

/** Writes a time or a size with its unit, and is empty for no limit. Any other value stays. */
export function withUnit(name: string, value: string): string {
  if (!/\.(ms|bytes)$/.test(name) || !/^-?\d+$/.test(value)) return value;
  if (value.startsWith("-") || value === never) return "";
  return name.endsWith(".ms") ? durationText(`${value}000`) || "0ms" : sizeText(value) || "0B";
}

export function formOf(settings: Setting[]): Form {
  const others = settings.filter(({ name }) => !hasField(name));
  const form: Form = { other: others.map(({ name, value = "" }) => `${name}=${value}`).join("\n") };
  for (const { name, options, placeholder } of fields) {
    const value = settings.find((setting) => setting.name === name)?.value ?? options?.[0] ?? "";
    form[name] = value === never && placeholder !== noLimit ? `${never}ms` : withUnit(name, value);
  }
  return form;
}

function parseField({ name, label, placeholder }: FieldSpec, text: string): string | undefined {
  // As for a log, a bare 0 is no limit. To Kafka, it would mean that nothing is kept.
  if (text === "" || (text === "0" && placeholder === noLimit)) return undefined;
  if (name.endsWith(".bytes")) return String(parseSize(label, text));
  if (!name.endsWith(".ms")) return text;
  const micros = parseDuration(label, text);
  if (micros % 1000n !== 0n) throw new Error(`${label} is "${text}"; want whole milliseconds.`);
  return String(micros / 1000n);
}

export const linesOf = (text = "") =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);

/** Splits each line at its first equals sign. */
export function parsePairs(what: string, want: string, text?: string): [string, string][] {
  return linesOf(text).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`${what} has the line "${line}"; want ${want}.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}

export function changesOf(before: Form, after: Form): Setting[] {
  const others = (form: Form) => parsePairs("Other settings", "NAME=VALUE", form.other);
  const old = new Map(others(before));
  const given: Setting[] = [
    ...fieldsOf(after)
      .filter(({ name }) => after[name] !== before[name])
      .map((field) => ({ name: field.name, value: parseField(field, after[field.name]?.trim() ?? "") })),
    ...others(after).map(([name, value]) => ({ name, value })),
  ];
  const names = given.map(({ name }) => name);
  const twice = names.find((name, i) => names.indexOf(name) < i);
  if (twice) throw new Error(`The setting ${twice} is given twice.`);
  const removed = [...old.keys()].filter((name) => !names.includes(name)).map((name) => ({ name }));
  return [...given.filter(({ name, value }) => !old.has(name) || old.get(name) !== value), ...removed];
}

/** For what a dialog shows while the user types. Submitting reports what is wrong. */
export function changesSoFar(before: Form, after: Form): Setting[] {
  try {
    return changesOf(before, after);
  } catch {
    return [];
  }
}

const compactionSettings = [policy, "delete.retention.ms", "min.compaction.lag.ms"];

/** Whether changes may release records, so that the node must be asked. */
export const removesRecords = (changes: Setting[]) =>
  changes.some(
    ({ name, value = "-1" }) => compactionSettings.includes(name) || (name.startsWith("retention.") && !value.startsWith("-")),
  );

/**
 * Gives each change a form that wpd topic has a flag for, so that a dialog sends what its command says. A cleared field
 * gets the value of its placeholder, and not the cluster's default. So does the removed line of an inherited setting.
 * Any other removed line is --delete-config.
 */
export function spellOut(changes: Setting[], inherited: Setting[], all: SettingInfo[]): Setting[] {
  return changes.map(({ name, value }) => {
    if (value !== undefined) return { name, value };
    const overrides = hasField(name) || inherited.some((setting) => setting.name === name);
    return overrides ? { name, value: all.find((setting) => setting.name === name)?.default } : { name, inherited: true };
  });
}

export const flagsOf = (changes: Setting[]): Flags => ({
  config: changes.flatMap(({ name, value }) => (value === undefined ? [] : [`${name}=${value}`])),
  "delete-config": changes.flatMap(({ name, inherited }) => (inherited ? [name] : [])),
});

export function parsePartitions(text: string, least = 1): number {
  if (/^\d+$/.test(text.trim()) && Number(text) >= least && Number(text) <= partitionsMax) return Number(text);
  throw new Error(`The number of partitions is "${text}"; want ${least} to ${partitionsMax}.`);
}

/** Takes a name in Kafka's form too, as topics.LogName does. */
export function logNameOf(name: string): string {
  const log = name.replaceAll("..", "/");
  return name.includes("/") || log.split("/").some((part) => part === "" || part === ".") ? name : log;
}
