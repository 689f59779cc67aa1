import { useEffect, useState } from "preact/hooks";
import { asError, hasReason } from "../api/errors";
import { pause } from "../lib/pause";

export interface Query<T> {
  /** The last answer. It stays while later attempts fail. */
  data?: T;
  error?: Error;

  reload: () => void;
}

type Load<T> = (signal: AbortSignal) => Promise<T>;

/**
 * Calls load, and again everyMs after each answer while the page is visible. So a query never
 * holds more than one connection. Load must keep its identity between renders.
 */
export function useQuery<T>(load: Load<T>, everyMs = 3000): Query<T> {
  const [state, setState] = useState<{ data?: T; error?: Error; load?: Load<T> }>({});
  const [reloads, setReloads] = useState(0);
  useEffect(() => {
    const abort = new AbortController();
    const stopped = () => abort.signal.aborted;
    async function poll() {
      while (!stopped()) {
        let delay = everyMs;
        try {
          const data = await load(abort.signal);
          if (!stopped()) setState({ data, load });
        } catch (error) {
          if (!stopped()) setState((old) => ({ data: old.load === load ? old.data : undefined, error: asError(error), load }));
          // Each denied call is a line in the audit log, and the next would be denied too.
          if (hasReason(error, "UNAUTHENTICATED", "NOT_ALLOWED")) return;
          delay = Math.min(everyMs, 3000);
        }
        await pause(delay, abort.signal);
      }
    }
    void poll();
    return () => abort.abort();
  }, [load, everyMs, reloads]);
  return { data: state.data, error: state.error, reload: () => setReloads((n) => n + 1) };
}
