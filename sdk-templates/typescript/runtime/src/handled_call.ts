// Tracks the call whose handler is running. A broker that is about to stop still accepts the calls of a running handler.

import { type Storage, newStorage } from "./scope.js";

let handled: Storage<Uint8Array> | undefined;

/** Runs the handler of a call. */
export function handleCall<T>(callId: Uint8Array, handler: () => T): T {
  handled ??= newStorage();
  return handled === undefined ? handler() : handled.run(callId, handler);
}

/** Returns the id of the call whose handler is running, if it is known. */
export function handledCall(): Uint8Array | undefined {
  return handled?.getStore();
}
