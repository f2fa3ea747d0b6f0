// Many may wait for one signal: it gets one listener, since Node warns of more than ten. The listener
// is removed with the last of them, because Node keeps a signal of `AbortSignal.any` or
// `AbortSignal.timeout` alive while it has one.

type Waiting = readonly [acts: Set<() => void>, listener: () => void];

const waiting = new WeakMap<AbortSignal, Waiting>();

/**
 * Creates the listener of a signal. A closure in `onAbort` would keep the data of the request that came first. A shared listener cannot find
 * its signal, because Cloudflare Workers with an older compatibility date do not pass it as `this`.
 */
function newWaiting(): Waiting {
  const acts = new Set<() => void>();
  return [acts, () => acts.forEach((once) => once())];
}

/** Acts once when the signal is aborted from now on; gives what forgets that, and tells whether it was still to come. */
export function onAbort(signal: AbortSignal | undefined, act: () => void): () => boolean {
  if (signal === undefined) {
    return () => false;
  }
  const known = waiting.get(signal) ?? newWaiting();
  const [acts, listener] = known;
  if (acts.size === 0) {
    waiting.set(signal, known);
    signal.addEventListener("abort", listener);
  }
  const forget = (): boolean => {
    const wasWaiting = acts.delete(once);
    if (acts.size === 0) {
      signal.removeEventListener("abort", listener);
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
