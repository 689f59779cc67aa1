// To add a listener to a signal, Node.js walks all its others, and thousands of appends may share one signal.
// So the library adds one listener to each signal, and keeps its callbacks here.
const callbacksOf = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back when the signal aborts, or at once if it has. The returned function withdraws the callback. */
export function onAbort(signal: AbortSignal | undefined, callback: (reason: Error) => void): () => void {
  if (!signal) return ignore;
  const notify = () => callback(signal.reason as Error);
  if (signal.aborted) {
    notify();
    return ignore;
  }
  const callbacks = callbacksOf.getOrInsertComputed(signal, listenTo);
  callbacks.add(notify);
  return () => callbacks.delete(notify);
}

function listenTo(signal: AbortSignal): Set<() => void> {
  const callbacks = new Set<() => void>();
  signal.addEventListener("abort", () => callbacks.forEach((notify) => notify()), { once: true });
  return callbacks;
}

/** Waits for a promise, or rejects with the signal's reason. The work behind the promise goes on. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const withdraw = onAbort(signal, reject);
    void promise.then(resolve, reject).finally(withdraw);
  });
}

export function ignore(): void {}
