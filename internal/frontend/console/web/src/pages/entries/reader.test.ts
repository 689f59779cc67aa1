import { expect, test } from "vitest";
import { ApiError } from "../../api/errors";
import { emptyPage, follow, liveRows, pageRows, readBackward, readForward, type Page, type Read } from "./reader";

const base = 2n ** 60n; // where a float cannot tell LSNs apart
const ignore = () => undefined;
const lsns = (page: Page) => page.entries.map((entry) => Number(BigInt(entry.lsn) - base));
const upTo = (n: number) => Array.from({ length: n }, (_, i) => i);

/** A log of n entries from base on, in which each step-th matches. A response covers 7 entries. */
function fakeLog(n: number, step: number, data = ""): Read {
  return async function* (request) {
    let at = "value" in request ? request.value : base;
    let left = request.limit ?? Infinity;
    const tail = base + BigInt(n);
    const end = request.toLsn ?? tail;
    yield await Promise.resolve({ entries: [], nextLsn: String(at), tailLsn: "0" });
    while (at < end && left > 0) {
      const entries = [];
      for (const stop = at + 7n; at < stop && at < end && entries.length < left; at++) {
        if (Number(at - base) % step === 0) entries.push({ lsn: String(at), timeMicros: "1", headers: [], data });
      }
      left -= entries.length;
      yield { entries, nextLsn: String(at), tailLsn: String(tail) };
    }
  };
}

test.each([
  { n: 0, step: 1, size: 0 },
  { n: 250, step: 1, size: 0 },
  { n: 3000, step: 7, size: 0 },
  { n: 3000, step: 1000, size: 0 },
  { n: 120, step: 1, size: 1 << 20 },
])("pages cover each match once, in both directions: %o", async ({ n, step, size }) => {
  const read = fakeLog(n, step, "A".repeat(size));
  const tail = base + BigInt(n);
  const rowsMax = size ? 24 : pageRows;
  const backward = [];
  const forward = [];
  for (let page = emptyPage(tail); page.from > base; backward.unshift(...lsns(page))) {
    page = await readBackward(read, base, page.from, ignore);
    expect(page.entries.length).toBeLessThanOrEqual(rowsMax);
  }
  for (let page = emptyPage(base); page.to < tail; forward.push(...lsns(page))) {
    page = await readForward(read, { from: "READ_FROM_LSN", value: page.to }, ignore);
    expect(page.entries.length).toBeLessThanOrEqual(rowsMax);
  }
  const matches = upTo(n).filter((i) => i % step === 0);
  expect(backward).toEqual(matches);
  expect(forward).toEqual(matches);
});

test("a page has the filter's warnings about its largest sample", async () => {
  const read: Read = async function* (request) {
    const scanned = String((request.toLsn ?? base + 5n) - ("value" in request ? request.value : base));
    const counts = { scanned, matched: "0", missingField: scanned, notJson: "0", failed: "0" };
    yield await Promise.resolve({ entries: [], nextLsn: String(base), tailLsn: "0", counts, warnings: [`of ${scanned}`] });
  };
  expect((await readForward(read, { from: "READ_FROM_LSN", value: base }, ignore)).warnings).toEqual(["of 5"]);
  expect((await readBackward(read, base, base + 43n, ignore)).warnings).toEqual(["of 32"]);
});

test("a live tail resumes at its position, keeps the newest rows, and ends on a lasting error", async () => {
  const n = liveRows + 200;
  const denied = new ApiError(403, { reason: "ERROR_REASON_NOT_ALLOWED" });
  const read: Read = async function* (request) {
    let responses = 0;
    for await (const response of fakeLog(n, 1)(request)) {
      if (++responses > 4) throw new ApiError(0, {});
      yield response;
    }
    throw denied;
  };
  let last = emptyPage(base);
  let waits = 0;
  const wait = () => {
    waits++;
    return Promise.resolve();
  };
  await expect(follow(read, last, { show: (page) => (last = page), wait })).rejects.toBe(denied);
  expect(waits).toBeGreaterThan(10);
  expect(lsns(last)).toEqual(upTo(n).slice(-liveRows));
  expect(last.from).toBe(base + 200n);
});

test("a follower ends with its closed log", async () => {
  const read: Read = async function* (request) {
    yield* fakeLog(10, 1)(request);
    yield { entries: [], nextLsn: String(base + 10n), tailLsn: String(base + 10n), closed: true };
  };
  let last = emptyPage(base);
  const wait = () => Promise.reject(new Error("the follower connects again"));
  await follow(read, last, { show: (page) => (last = page), wait });
  expect(lsns(last)).toEqual(upTo(10));
});

test("a follower names the origin of its position, also of one from the first page", async () => {
  const stored: Read = async function* (request) {
    for await (const response of fakeLog(20, 1)(request)) {
      const last = response.entries.at(-1);
      yield { ...response, incarnation: "1", history: last ? `up to ${BigInt(last.lsn) - base}` : "" };
    }
  };
  const page = await readBackward(stored, base, base + 20n, ignore);
  const origins: unknown[] = [];
  const read: Read = async function* ({ origin }) {
    origins.push(origin);
    const at = { entries: [], nextLsn: String(base + 20n), tailLsn: "0", incarnation: "2" };
    if (origins.length === 2) yield await Promise.resolve({ ...at, history: "later" });
    yield { ...at, history: "", closed: origins.length === 3 };
  };
  await follow(read, page, { show: ignore, wait: () => Promise.resolve() });
  expect(origins).toEqual([
    { incarnation: "1", history: "up to 19" },
    { incarnation: "2", history: "up to 19" },
    { incarnation: "2", history: "later" },
  ]);
});
