import { useEffect, useState } from "preact/hooks";
import { asError } from "../../api/errors";
import { load, type Entries, type Selection } from "./load";
import { emptyPage } from "./reader";

const liveDelayMs = 100; // a busy log sends far more responses than the page can draw
const readingDelayMs = 500; // a quick read replaces the previous page in one step

/** Reads the selected entries, and again whenever revision changes. */
export function useEntries({ logId, from, before, where, live }: Selection, revision: number): Entries {
  const [shown, setShown] = useState<Entries>({ page: emptyPage(), phase: "reading" });
  useEffect(() => {
    const abort = new AbortController();
    let state: Entries = { page: emptyPage(), phase: "reading" };
    let timer: ReturnType<typeof setTimeout> | undefined;
    function flush() {
      clearTimeout(timer);
      timer = undefined;
      setShown(state);
    }
    function update(change: Partial<Entries>) {
      if (abort.signal.aborted) return;
      const { phase } = state;
      state = { ...state, ...change };
      if (state.phase !== phase) flush();
      else timer ??= setTimeout(flush, phase === "reading" ? readingDelayMs : liveDelayMs);
    }
    setShown(({ page }) => ({ page, phase: "reading" }));
    update({});
    load({ logId, from, before, where, live }, abort.signal, update).catch((error: unknown) =>
      update({ phase: "done", error: asError(error) }),
    );
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [logId, from, before, where, live, revision]);
  return shown;
}
