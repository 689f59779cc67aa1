import { expect, test } from "vitest";
import { changesOf, flagsOf, formOf, logNameOf, removesRecords, spellOut } from "./form";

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

test("the command says what is sent", () => {
  const builtIn = { "retention.ms": "-1", "delete.retention.ms": "86400000", "compression.type": "producer", "segment.ms": "9" };
  const known = Object.entries(builtIn).map(([name, value]) => ({ name, default: value, help: "", unlisted: false }));
  const inherited = [{ name: "compression.type", value: "zstd" }];
  const full = formOf([
    ...inherited,
    { name: "cleanup.policy", value: "compact,delete" },
    { name: "retention.ms", value: "1000" },
    { name: "delete.retention.ms", value: "1000" },
    { name: "segment.ms", value: "5" },
  ]);
  const sent = spellOut(changesOf(full, { ...full, "retention.ms": "", "delete.retention.ms": "", other: "" }), inherited, known);
  expect(sent).toEqual([
    { name: "retention.ms", value: "-1" },
    { name: "delete.retention.ms", value: "86400000" },
    { name: "compression.type", value: "producer" },
    { name: "segment.ms", inherited: true },
  ]);
  expect(flagsOf(sent)).toEqual({
    config: ["retention.ms=-1", "delete.retention.ms=86400000", "compression.type=producer"],
    "delete-config": ["segment.ms"],
  });
});

test("the node is asked about the minimum lag and the tombstone age", () => {
  expect(removesRecords([{ name: "min.compaction.lag.ms", value: "0" }])).toBe(true);
  expect(removesRecords([{ name: "delete.retention.ms", value: "1" }])).toBe(true);
  expect(removesRecords([{ name: "max.compaction.lag.ms", value: "1" }])).toBe(false);
});

test("bad input is refused", () => {
  expect(() => change({ "retention.ms": "500us" })).toThrow("whole milliseconds");
  expect(() => change({ other: "segment.ms" })).toThrow("NAME=VALUE");
  expect(() => change({ "retention.ms": "1h", other: "retention.ms=1" })).toThrow("twice");
});

test("names in Kafka's form", () => {
  expect(["a..b", "a..", "a/b..c"].map(logNameOf)).toEqual(["a/b", "a..", "a/b..c"]);
});
