// The pauses between connection attempts.

import { onAbort } from "./abort.js";
import { background } from "./shutdown.js";

/** A pause that a signal ends. `KeepAlive` decides whether the process waits for it. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      clearTimeout(timer);
      reject(signal.reason as Error);
    };
    const timer = background(() => {
      forget();
      resolve();
    }, ms);
    const forget = onAbort(signal, abort);
    if (signal.aborted) {
      abort();
    }
  });
}
