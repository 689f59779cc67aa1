/** Resolves once the time has passed and the page is visible, or as soon as signal aborts. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    let due = false;
    const timer = setTimeout(() => {
      due = true;
      check();
    }, ms);
    function check() {
      if (!signal.aborted && (!due || document.hidden)) return;
      clearTimeout(timer);
      signal.removeEventListener("abort", check);
      document.removeEventListener("visibilitychange", check);
      resolve();
    }
    signal.addEventListener("abort", check);
    document.addEventListener("visibilitychange", check);
    check();
  });
}
