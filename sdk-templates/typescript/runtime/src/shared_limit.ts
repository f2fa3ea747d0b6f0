// A concurrency limit that several handlers share: a first-come, first-served semaphore. Each
// handler has at most one place in line, so queues take turns.

import { atOnce } from "./encode.js";
import { invalid } from "./errors.js";

/** Several copies of the runtime can share a connection, so the id counter is global. */
const LAST_ID = Symbol.for("qwerq.lastSharedLimitId");

/** Limits how many jobs run at once across all handlers that have it as their `limit` option. */
export class SharedLimit {
  /** The number of jobs that may run at once. */
  readonly size: number;
  /** @internal Identifies the limit to the broker. */
  readonly id: number;
  /** @internal The number of jobs that have started. */
  started = 0;
  readonly #line = new Set<() => void>();
  #free: number;

  /** Throws a RefusedError unless `size` is a whole number from 1. */
  constructor(size: number) {
    if (!(size >= 1)) {
      throw invalid(`the concurrency limit is ${size}; use a whole number from 1`);
    }
    this.size = atOnce("the concurrency limit", size);
    this.#free = this.size;

    const counter = globalThis as { [LAST_ID]?: number };
    this.id = (counter[LAST_ID] ?? 0) + 1;
    counter[LAST_ID] = this.id;
  }

  /** @internal Takes a slot and returns true, or else calls `granted` when it has got one. */
  acquire(granted: () => void): boolean {
    if (this.#free === 0) {
      this.#line.add(granted);
      return false;
    }
    this.#free -= 1;
    return true;
  }

  /** @internal Gives up a place in line. */
  cancel(granted: () => void): void {
    this.#line.delete(granted);
  }

  /** @internal Frees a slot, or passes it directly to the first waiter. */
  release(): void {
    const [granted] = this.#line;
    if (granted === undefined) {
      this.#free += 1;
    } else {
      this.#line.delete(granted);
      granted();
    }
  }
}

/** One handler's access to a shared limit. It reserves a slot for the handler's next call. */
export class Gate {
  readonly #limit: SharedLimit;
  #state: "idle" | "waiting" | "reserved" = "idle";
  #retry: () => void = () => {};

  constructor(limit: SharedLimit) {
    this.#limit = limit;
  }

  /** Whether the handler has work, but no slot. */
  get isWaiting(): boolean {
    return this.#state === "waiting";
  }

  /** The number of jobs that all handlers of the limit have started. */
  get started(): number {
    return this.#limit.started;
  }

  /** Returns whether a slot is reserved. If none is, `retry` is called once that changes. */
  reserve(retry: () => void): boolean {
    this.#retry = retry;
    if (this.#state === "idle") {
      this.#state = this.#limit.acquire(this.#granted) ? "reserved" : "waiting";
    }
    return this.#state === "reserved";
  }

  /** Uses the reserved slot for a call. The returned function frees it and calls `done`. */
  enter(done: () => void): () => void {
    this.#state = "idle";
    this.#limit.started += 1;
    return () => {
      this.#limit.release();
      done();
    };
  }

  /** Gives up the reserved slot or the place in line, because no work is left. */
  cancel(): void {
    if (this.#state === "reserved") {
      this.#limit.release();
    }
    this.#limit.cancel(this.#granted);
    this.#state = "idle";
  }

  readonly #granted = (): void => {
    this.#state = "reserved";
    // A stopping worker frees slots while it drains its subscriptions. No job may start in between.
    queueMicrotask(this.#retry);
  };
}
