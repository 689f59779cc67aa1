import { expect, test } from "vitest";
import { compactionCauses, spaceText, trashLines, unerasedLines } from "./preview-text";

test("the causes name the lower settings of compaction", () => {
  const begins = { retentionAgeMicros: "0", retentionBytes: "0", compaction: true, holdLog: "" };
  expect(compactionCauses({ ...begins, compaction: false })).toEqual([]);
  expect(compactionCauses(begins)).toEqual(["compaction by key"]);
  expect(compactionCauses({ ...begins, minLagMicros: "0" })).toEqual(["no minimum lag"]);
  expect(compactionCauses({ ...begins, minLagMicros: "60000000", tombstoneAgeMicros: "1000000" })).toEqual([
    "a minimum lag of 1 minute",
    "a tombstone age of 1 second",
  ]);
});

test("the items that the trash loses are named or counted", () => {
  expect(trashLines({ purged: [], morePurged: 0 })).toEqual([]);
  const purged = Array.from({ length: 12 }, (_, i) => ({ id: String(i), name: "a", needsKey: i === 0 }));
  const lines = trashLines({ purged, morePurged: 3 });
  expect(lines[0]).toBe("The trash loses item 0 of a for ever: it needs the key.");
  expect(lines[1]).toContain("share of the trash is full");
  expect(lines.slice(10)).toEqual(["Further items that the trash loses for ever: 5."]);
});

test("an item keeps the space of its log", () => {
  expect(spaceText({ undoMicros: "0" })).toBe("");
  expect(spaceText({ undoMicros: "60000000" })).toMatch(/^For 1 minute, .* free no space/);
});

test("an erasure names what stays readable", () => {
  expect(unerasedLines("log", { unerasedBeforeLsn: "0", otherKeys: [], otherKeysUnknown: "" })).toEqual([]);
  const key = { id: "ab", createdFor: "old", foreign: false, inUse: false, usedBy: "" };
  const otherKeys = [key, { ...key, inUse: true, usedBy: "copy" }];
  expect(unerasedLines("log", { unerasedBeforeLsn: "7", otherKeys, otherKeysUnknown: "why" })).toEqual([
    expect.stringContaining("before LSN 7"),
    expect.stringContaining("it was made for old, and wpd key erase ab destroys it"),
    expect.stringContaining("copy uses it"),
    expect.stringContaining("why"),
  ]);
});
