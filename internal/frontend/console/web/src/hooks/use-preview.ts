import { useEffect, useRef, useState } from "preact/hooks";
import { asError, isTemporary } from "../api/errors";
import { confirmChange, previewChange, type Change, type Previewed } from "../api/preview";
import { pause } from "../lib/pause";

export interface PreviewState<View> {
  /** There is a change, and no preview of it. A dialog does not submit meanwhile. */
  missing: boolean;
  /** Why it is missing. Without an error, it is on its way. */
  error?: Error;
  view?: View;
  /**
   * Makes the change, unless it would do more than the view shows. A failure renews the preview. More has fields of the
   * request that the preview does not depend on.
   */
  confirm: (more?: object) => Promise<void>;
}

/** Lets the user type on before the node is asked again. */
const typingMs = 250;
const retryMs = 3000;

/** Previews a change whenever its content differs. It never returns the answer for an earlier one. */
export function usePreview<View>(change?: Change<View>): PreviewState<View> {
  const key = change && JSON.stringify(change);
  const [answer, setAnswer] = useState<{ key?: string; previewed?: Previewed<View>; error?: Error }>({});
  const [failures, setFailures] = useState(0);
  const delayMs = useRef(0);
  useEffect(() => {
    const abort = new AbortController();
    const stopped = () => abort.signal.aborted;
    async function ask(key: string, waitMs: number) {
      await pause(waitMs, abort.signal);
      while (!stopped()) {
        try {
          const previewed = await previewChange(JSON.parse(key) as Change<View>, abort.signal);
          if (!stopped()) setAnswer({ key, previewed });
          return;
        } catch (error) {
          if (!stopped()) setAnswer({ key, error: asError(error) });
          if (!isTemporary(error)) return;
        }
        await pause(retryMs, abort.signal);
      }
    }
    if (key) void ask(key, delayMs.current);
    delayMs.current = typingMs;
    return () => abort.abort();
  }, [key, failures]);

  const { previewed, error } = answer.key === key ? answer : {};
  async function confirm(more?: object) {
    if (!change) throw new Error("The form is not complete.");
    try {
      await confirmChange({ method: change.method, request: { ...change.request, ...more } }, previewed);
    } catch (failure) {
      setAnswer({});
      setFailures((n) => n + 1);
      throw failure;
    }
  }
  return { missing: change !== undefined && !previewed, error, view: previewed?.view ?? undefined, confirm };
}
