import { useEffect, useState } from "preact/hooks";
import { asError, isTemporary } from "../../api/errors";
import { readRecords, type RecordsQuery, type Topic } from "../../api/topics";
import { pause } from "../../lib/pause";
import type { Entries } from "../entries/load";
import { extend, lengthOf, nothing, search, type Found } from "./search";
import { queryOf, type Selection } from "./selection";

const scanMs = 10_000;
const pollMs = 500;
const retryMs = 1000;

export interface Records extends Omit<Entries, "page"> {
  page: Found;
  /** The page has the newest record first. */
  backward?: boolean;
  /** Continues a search that has stopped at its time limit. */
  resume?: () => void;
}

/** A live page polls, so it holds none of the browser's six connections while it waits. */
async function load(
  name: string,
  id: string,
  query: RecordsQuery,
  live: boolean,
  signal: AbortSignal,
  update: (change: Partial<Records>) => void,
) {
  async function read(step: RecordsQuery) {
    for (;;) {
      try {
        return await readRecords(name, id, step, signal);
      } catch (error) {
        if (signal.aborted || !isTemporary(error)) throw error;
        update({ phase: "reconnecting", error: asError(error) });
        await pause(retryMs, signal);
      }
    }
  }

  let page = nothing;
  let deadline = Date.now() + scanMs;
  for await (page of search(read, query)) {
    update({ page, backward: query.backward, phase: page.rest ? "reading" : live ? "live" : "done" });
    if (!page.rest || Date.now() < deadline) continue;
    if (live) break;
    await new Promise<void>((resume) => update({ phase: "done", resume }));
    update({ phase: "reading" });
    deadline = Date.now() + scanMs;
  }

  const { rest, incarnation } = page;
  while (live) {
    await pause(pollMs, signal);
    for await (const arrived of search(read, { ...query, since: page.ends, incarnation })) {
      if (!arrived.rest) page = { ...extend(page, arrived), rest };
      update({ page, phase: "live", behind: lengthOf(arrived.rest) });
    }
  }
}

/** Reads the selected records, and again whenever revision changes. Selection must keep its identity between renders. */
export function useRecords({ name, id, partitions }: Topic, selection: Selection, revision: number): Records {
  const [shown, setShown] = useState<Records>({ page: nothing, phase: "reading" });
  const onePartition = partitions === 1;
  useEffect(() => {
    const abort = new AbortController();
    let state: Records = { page: nothing, phase: "reading" };
    function update(change: Partial<Records>) {
      state = { ...state, error: undefined, resume: undefined, ...change };
      if (!abort.signal.aborted) setShown(state);
    }
    // The previous rows stay until the first answer, so that a quick read does not flicker.
    setShown(({ page, backward }) => ({ page: { ...nothing, records: page.records }, backward, phase: "reading" }));
    const run = async () => load(name, id, queryOf(selection, onePartition), selection.live, abort.signal, update);
    run().catch((error: unknown) => update({ phase: "done", error: asError(error) }));
    return () => abort.abort();
  }, [name, id, onePartition, selection, revision]);
  return shown;
}
