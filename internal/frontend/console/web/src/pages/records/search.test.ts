import { expect, test } from "vitest";
import type { RecordsQuery } from "../../api/topics";
import { extend, nothing, search, type Found } from "./search";

const record = (n: number) => ({ timeMicros: String(n), partition: n % 2, lsn: String(n), headers: [], data: "" });
const page = (numbers: number[], more: Partial<Found> = {}): Found => ({ ...nothing, records: numbers.map(record), ...more });
const numbersOf = ({ records }: Found) => records.map(({ lsn }) => Number(lsn));

test("the steps of a search make one page, without what lies beyond a later cutoff", async () => {
  const rest = [{ partition: 0, from: "1", to: "9" }];
  const read = (query: RecordsQuery) =>
    Promise.resolve(query.rest ? page([8, 6], { cutoff: record(4) }) : page([7, 1], { rest }));
  const steps = [];
  for await (const step of search(read, { backward: true })) steps.push([numbersOf(step), step.rest]);
  expect(steps).toEqual([
    [[7, 1], rest],
    [[8, 7, 6], undefined],
  ]);
});

test("a live page shows a late commit last, and has no hole", () => {
  expect(numbersOf(extend(page([5, 4]), page([2])))).toEqual([2, 5, 4]);
  const jumped = extend(page([5, 4]), page([9, 8], { cutoff: record(7) }));
  expect([numbersOf(jumped), jumped.jumps]).toEqual([[9, 8], 1]);
  const full = extend(page(Array.from({ length: 500 }, (_, i) => 500 - i)), page([501]));
  expect([full.records.length, full.cutoff?.lsn]).toEqual([500, "1"]);
});
