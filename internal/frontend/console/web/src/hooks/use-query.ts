import { useEffect, useState } from "preact/hooks";
import { silence } from "../api/errors";
import { poll, type Load } from "../lib/poll";

export interface Query<T> {
  /** The last answer. It stays while later attempts fail or are overdue. */
  data?: T;
  /** When it arrived, in microseconds. */
  at?: number;
  /** Why there is no current answer. */
  error?: Error;

  reload: () => void;
}

/** Polls load, which must keep its identity between renders. */
export function useQuery<T>(load: Load<T>, everyMs = 3000): Query<T> {
  type State = Omit<Query<T>, "reload"> & { load?: Load<T> };
  const [state, setState] = useState<State>({});
  const [reloads, setReloads] = useState(0);
  useEffect(() => {
    const abort = new AbortController();
    const own = (old: State): State => (old.load === load ? old : { load });
    const overdue = (old: State): State => (old.data === undefined ? old : { ...old, error: old.error ?? silence() });
    void poll(load, everyMs, abort.signal, {
      answer: (data) => setState({ data, at: Date.now() * 1000, load }),
      failure: (error) => setState((old) => ({ ...own(old), error })),
      late: () => setState((old) => overdue(own(old))),
    });
    return () => abort.abort();
  }, [load, everyMs, reloads]);
  return { data: state.data, at: state.at, error: state.error, reload: () => setReloads((n) => n + 1) };
}
