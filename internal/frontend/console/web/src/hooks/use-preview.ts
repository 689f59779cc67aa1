import { useEffect, useState } from "preact/hooks";
import { asError } from "../api/errors";
import { previewChange, type Change, type Preview } from "../api/preview";

export interface PreviewState {
  /** There is a change, and no answer for it yet. A dialog does not submit meanwhile. */
  pending: boolean;
  preview?: Preview;
  /** Why there is no preview. The change itself may still work. */
  error?: Error;
}

/** Lets the user type on before the node is asked. */
const typingMs = 250;

/** Previews a change whenever its content differs. It never returns the answer for an earlier one. */
export function usePreview(change?: Change): PreviewState {
  const key = change && JSON.stringify(change);
  const [answer, setAnswer] = useState<{ key?: string; preview?: Preview; error?: Error }>({});
  useEffect(() => {
    if (!key) return;
    const abort = new AbortController();
    async function ask(key: string) {
      try {
        const preview = await previewChange(JSON.parse(key) as Change, abort.signal);
        if (!abort.signal.aborted) setAnswer({ key, preview });
      } catch (error) {
        if (!abort.signal.aborted) setAnswer({ key, error: asError(error) });
      }
    }
    const timer = setTimeout(() => void ask(key), typingMs);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [key]);
  if (!key || answer.key !== key) return { pending: key !== undefined };
  return { pending: false, preview: answer.preview, error: answer.error };
}
