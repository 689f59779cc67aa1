import { expect, test } from "vitest";
import { lagPoints, parseRanges, parseTarget, rangesText } from "./model";

test("topics add up by time, and an unknown lag is no drop", () => {
  const topic = (...lags: string[]) => ({ history: { endMicros: "60000000", stepMicros: "15000000", lags } });
  expect(lagPoints([topic("-1", "5"), {}, topic("1", "2", "3")])).toEqual([
    { time: 30, lag: 1 },
    { time: 45, lag: null },
    { time: 60, lag: 8 },
  ]);
});

test("ranges of partitions", () => {
  expect(rangesText([0, 1, 2, 5, 7, 8])).toBe("0-2, 5, 7-8");
  expect(parseRanges("0-2, 5, 7-8")).toEqual([0, 1, 2, 5, 7, 8]);
  for (const text of ["3-1", ",", "-1", "a"]) expect(() => parseRanges(text)).toThrow("want numbers");
});

test("the target of a reset", () => {
  expect(parseTarget("0")).toEqual({ offset: 0n });
  expect(() => parseTarget("-5")).toThrow("want earliest, latest, an offset, a time");
});
