import { expect, test } from "vitest";
import { parseStart, withZone } from "./position";
import { href, parseRoute } from "./route";
import { durationText, parseDuration, parseLsn, parseSize, sizeText } from "./units";

test("an LSN stays exact", () => {
  expect(parseLsn("At", "18446744073709551615")).toBe(2n ** 64n - 1n);
  for (const text of ["", "0", "-1", "1e3", "0x10", "18446744073709551616"]) expect(() => parseLsn("At", text)).toThrow(/^At is/);
});

test("sizes and durations survive a form", () => {
  for (const n of [0n, 1n, 1500n, 86400_000_000n, 10n << 30n, (1n << 62n) + 1n]) {
    expect(parseSize("", sizeText(String(n)))).toBe(n);
    expect(parseDuration("", durationText(String(n)))).toBe(n);
  }
  expect(parseSize("", "1.5 KiB")).toBe(1536n);
  for (const text of ["7", "-1d", "1M", "d", "99999999999w"]) expect(() => parseDuration("Age", text)).toThrow(/^Age is/);
});

test("positions", () => {
  expect(parseStart("-10")).toEqual({ from: "READ_FROM_LAST", value: 10n });
  expect(parseStart("1970-01-01 01:00:01+01:00")).toEqual({ from: "READ_FROM_TIME", timeMicros: 1_000_000n });
  expect(withZone("2026-01-31 15:04")).toBe(new Date(2026, 0, 31, 15, 4).toISOString().replace(".000", ""));
  for (const text of ["0", "soon", "2026-02-30", "2026-13-01", "2026-01-01 25:00"])
    expect(() => parseStart(text)).toThrow(/^From is/);
});

test("a link keeps any parameter", () => {
  const params = { name: "a/b", where: 'text.contains("100% + #?&=%2F")\n' };
  expect(parseRoute(href("log", params))).toEqual({ page: "log", params });
  expect(parseRoute("")).toEqual({ page: "", params: {} });
});
