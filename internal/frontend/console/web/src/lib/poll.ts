import { asError, hasReason } from "../api/errors";
import { pause } from "./pause";

export type Load<T> = (signal: AbortSignal) => Promise<T>;

interface Listener<T> {
  answer: (data: T) => void;
  failure: (error: Error) => void;
  /** An answer is overdue, so the last one no longer counts as current. The call goes on. */
  late: () => void;
}

/** A node waits up to 3.5 s for other nodes before it answers without them. */
const lateMs = 4000;
const retryMs = 3000;

/** Calls load, and again everyMs after each answer while the page is visible. So it never holds more than one connection. */
export async function poll<T>(load: Load<T>, everyMs: number, signal: AbortSignal, on: Listener<T>) {
  const stopped = () => signal.aborted;
  while (!stopped()) {
    let delay = everyMs;
    const watchdog = setTimeout(() => {
      if (!stopped()) on.late();
    }, lateMs);
    try {
      const data = await load(signal);
      if (!stopped()) on.answer(data);
    } catch (error) {
      if (!stopped()) on.failure(asError(error));
      // Each denied call is a line in the audit log, and the next would be denied too.
      if (hasReason(error, "UNAUTHENTICATED", "NOT_ALLOWED")) return;
      delay = Math.min(everyMs, retryMs);
    } finally {
      clearTimeout(watchdog);
    }
    await pause(delay, signal);
  }
}
