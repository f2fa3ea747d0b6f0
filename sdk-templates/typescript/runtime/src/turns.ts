// The client's turn between two handlers. Handlers that never wait would keep the event loop from timers, sockets and signals, and with it the
// client from acknowledgements, renewals and heartbeats.

import { microtask } from "./real_timers.js";

/** Handlers may follow each other for so long without a turn. */
const TURN_EVERY_MS = 1;

interface Tasks {
  setImmediate?: (act: () => void) => unknown;
  MessageChannel?: new () => { port1: { onmessage: unknown; close(): void }; port2: { postMessage(message: number): void } };
}

const { setImmediate: installed, MessageChannel: Channel } = globalThis as unknown as Tasks;

// Fake timers that were installed before this import would never fire. Their functions have a `clock`.
const immediate = installed !== undefined && "clock" in installed ? undefined : installed;

/** The turns of one client. */
export class Turns {
  readonly #write: () => void;
  #lastAt = 0;
  #next: Promise<void> | undefined;

  /** `write` sends what the client has to say. */
  constructor(write: () => void) {
    this.#write = write;
  }

  /** Whether the next handler must wait for a turn. */
  get due(): boolean {
    return performance.now() - this.#lastAt >= TURN_EVERY_MS;
  }

  /** Resolves when the event loop has gone round and the client has written. */
  next(): Promise<void> {
    this.#next ??= new Promise((resolve) => {
      afterRound(() => {
        this.#next = undefined;
        this.#write();
        this.#lastAt = performance.now();
        resolve();
      });
    });
    return this.#next;
  }
}

/** Runs something when what is ready has run. */
export function defer(act: () => void): void {
  if (immediate === undefined) {
    microtask(act);
  } else {
    immediate(act);
  }
}

/** Runs something once the event loop has gone round. */
export function afterRound(act: () => void): void {
  if (immediate !== undefined) {
    // The first one may run before the loop has looked at timers and sockets again.
    immediate(() => immediate(act));
  } else if (Channel !== undefined) {
    // A hidden tab delays timers, but no messages.
    const { port1, port2 } = new Channel();
    port1.onmessage = (): void => {
      port1.close();
      act();
    };
    port2.postMessage(0);
  } else {
    setTimeout(act, 0);
  }
}
