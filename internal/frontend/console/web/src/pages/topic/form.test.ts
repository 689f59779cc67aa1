import { expect, test } from "vitest";
import { changesOf, formOf, logNameOf } from "./form";

const before = formOf([
  { name: "retention.ms", value: "604800000" },
  { name: "retention.bytes", value: "-1" },
  { name: "segment.ms", value: "5" },
]);
const change = (fields: Record<string, string>) => changesOf(before, { ...before, ...fields });

test("only changes are sent", () => {
  expect(before["retention.ms"]).toBe("7d");
  expect(change({})).toEqual([]);
  expect(change({ "retention.bytes": "1KiB", other: "flush.ms = 1" })).toEqual([
    { name: "retention.bytes", value: "1024" },
    { name: "flush.ms", value: "1" },
    { name: "segment.ms" },
  ]);
  expect(change({ "cleanup.policy": "compact", "retention.ms": "1s" })).toEqual([{ name: "cleanup.policy", value: "compact" }]);
});

test("a retention of 0 is no limit, as for a log", () => {
  expect(change({ "retention.ms": "0" })).toEqual([{ name: "retention.ms" }]);
  expect(formOf([{ name: "retention.ms", value: "0" }])["retention.ms"]).toBe("0ms");
});

test("bad input is refused", () => {
  expect(() => change({ "retention.ms": "500us" })).toThrow("whole milliseconds");
  expect(() => change({ other: "segment.ms" })).toThrow("NAME=VALUE");
  expect(() => change({ "retention.ms": "1h", other: "retention.ms=1" })).toThrow("twice");
});

test("names in Kafka's form", () => {
  expect(["a..b", "a..", "a/b..c"].map(logNameOf)).toEqual(["a/b", "a..", "a/b..c"]);
});
