// What the group's page works out from its answer, and from the reset form.

import type { GroupDetails, GroupTopic, ResetTarget } from "../../api/groups";
import { parseTime } from "../../lib/position";

/** Kafka allows the empty name, and one of spaces. */
export const groupTitle = (name: string) => (name.trim() === name && name ? name : `"${name}"`);

export function stateOf({ state }: Pick<GroupDetails, "state">) {
  if (state === "Stable") return { tone: "good", text: "stable" } as const;
  return state === "Empty" ? ({ tone: "plain", text: "empty" } as const) : ({ tone: "warn", text: "rebalancing" } as const);
}

export const totalLag = (all: { lag: string }[]) => all.reduce((sum, { lag }) => sum + BigInt(lag), 0n);

export interface LagPoint {
  time: number;
  lag: number | null;
}

/** The sum over the topics. It is not known where one of them is not. */
export function lagPoints(topics: Pick<GroupTopic, "history">[]): LagPoint[] {
  const sums = new Map<number, number | null>();
  for (const { history } of topics) {
    history?.lags.forEach((lag, i, all) => {
      const time = (Number(history.endMicros) - (all.length - 1 - i) * Number(history.stepMicros)) / 1e6;
      const sum = sums.get(time);
      sums.set(time, sum === null || lag === "-1" ? null : (sum ?? 0) + Number(lag));
    });
  }
  return Array.from(sums, ([time, lag]) => ({ time, lag })).sort((a, b) => a.time - b.time);
}

/** Ascending numbers, as in "0-3, 7". */
export function rangesText(numbers: number[]): string {
  return numbers
    .map((n, i) => (numbers[i - 1] !== n - 1 ? `, ${n}` : numbers[i + 1] !== n + 1 ? `-${n}` : ""))
    .join("")
    .slice(2);
}

/** The inverse of rangesText. */
export function parseRanges(text: string): number[] {
  if (text.trim() === "") return [];
  return text.split(",").flatMap((part) => {
    const [, first, last = first] = /^(\d{1,4})(?:-(\d{1,4}))?$/.exec(part.trim()) ?? [];
    if (!first || Number(last) < Number(first)) throw new Error(`Partitions is "${text}"; want numbers such as 0-3, 7.`);
    return Array.from({ length: Number(last) - Number(first) + 1 }, (_, i) => Number(first) + i);
  });
}

export function parseTarget(text: string): ResetTarget {
  if (text === "earliest") return { earliest: true };
  if (text === "latest") return { latest: true };
  return /^\d{1,18}$/.test(text)
    ? { offset: BigInt(text) }
    : { timeMicros: parseTime("To", text, "earliest, latest, an offset, ") };
}
