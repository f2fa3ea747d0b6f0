// Many may wait for one signal: it gets one listener, since Node warns of more than ten. The listener
// is removed with the last of them, because Node keeps a signal of `AbortSignal.any` or
// `AbortSignal.timeout` alive while it has one.

const waiting = new WeakMap<AbortSignal, Set<() => void>>();

/** The listener of all signals. A closure would keep the data of the request that came first. */
function aborted(this: AbortSignal): void {
  waiting.get(this)?.forEach((once) => once());
}

/** Acts once when the signal is aborted from now on; gives what forgets that, and tells whether it was still to come. */
export function onAbort(signal: AbortSignal | undefined, act: () => void): () => boolean {
  if (signal === undefined) {
    return () => false;
  }
  const acts = waiting.get(signal) ?? new Set<() => void>();
  if (acts.size === 0) {
    waiting.set(signal, acts);
    signal.addEventListener("abort", aborted);
  }
  const forget = (): boolean => {
    const wasWaiting = acts.delete(once);
    if (acts.size === 0) {
      signal.removeEventListener("abort", aborted);
    }
    return wasWaiting;
  };
  const once = (): void => {
    forget();
    act();
  };
  acts.add(once);
  return forget;
}
