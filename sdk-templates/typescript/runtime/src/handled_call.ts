// Tracks the call whose handler is running. A broker that is about to stop still accepts the calls of a running handler.

import { type Storage, isStorageCheap, newStorage } from "./scope.js";

let handled: Storage<Uint8Array> | undefined;

/** Runs the handler of a call. */
export function handleCall<T>(callId: Uint8Array, handler: () => T): T {
  if (isStorageCheap) {
    handled ??= newStorage();
  }
  return handled === undefined ? handler() : handled.run(callId, handler);
}

/**
 * Returns the id of the call whose handler is running, if it is known. Before Node 24, tracking slows all promises, so it begins only
 * when the process makes its first call.
 */
export function handledCall(): Uint8Array | undefined {
  handled ??= newStorage();
  return handled?.getStore();
}
