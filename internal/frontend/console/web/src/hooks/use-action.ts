import { useState } from "preact/hooks";
import { asError } from "../api/errors";

export interface Action {
  busy: boolean;
  error?: Error;
  run: (work: () => Promise<unknown>) => void;
}

/** The state of something that the user starts, such as a form's submission. */
export function useAction(): Action {
  const [state, setState] = useState<{ busy: boolean; error?: Error }>({ busy: false });
  async function run(work: () => Promise<unknown>) {
    setState({ busy: true });
    try {
      await work();
      setState({ busy: false });
    } catch (error) {
      setState({ busy: false, error: asError(error) });
    }
  }
  return { ...state, run: (work) => void (state.busy || run(work)) };
}
