import { afterEach, expect, test, vi } from "vitest";
import { poll } from "./poll";

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

test("an overdue answer is reported within seconds, and still counts", async () => {
  vi.useFakeTimers();
  vi.stubGlobal("document", new EventTarget());
  const delays = [0, 20_000, 3000];
  const load = () => new Promise<void>((resolve) => setTimeout(resolve, delays.shift() ?? 0));
  const events: string[] = [];
  const abort = new AbortController();
  const note = (event: string) => () => void events.push(event);
  const polling = poll(load, 2000, abort.signal, { answer: note("answer"), failure: note("failure"), late: note("late") });

  await vi.advanceTimersByTimeAsync(6500);
  expect(events).toEqual(["answer", "late"]);
  await vi.advanceTimersByTimeAsync(21_000);
  expect(events).toEqual(["answer", "late", "answer", "answer"]);
  abort.abort();
  await polling;
});
