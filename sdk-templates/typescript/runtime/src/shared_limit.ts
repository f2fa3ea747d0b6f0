// A concurrency limit that several handlers share: a first-come, first-served semaphore. Each
// handler has at most one place in line, so queues take turns.
//
// With weights, the turns follow smooth weighted round-robin. That needs every busy handler in line
// whenever a slot is granted, so a handler rejoins the line as it takes a slot, and the next slot
// is granted only after that.

import { SlotWaits } from "./deadlock.js";
import { atOnce } from "./encode.js";
import { invalid } from "./errors.js";
import { type Warner, warnNow } from "./log.js";
import { microtask } from "./real_timers.js";

/** Several copies of the runtime can share a connection, so the id counter is global. */
const LAST_ID = Symbol.for("qwerq.lastSharedLimitId");

const WEIGHT_MAX = 1_000;

/** One handler's standing in the weighted round-robin. */
interface Share {
  readonly weight: number;
  credit: number;
  /** How many more calls its own concurrency allows. */
  room: number;
}

/** Limits how many jobs run at once across all handlers that have it as their `limit` option. */
export class SharedLimit {
  /** The number of jobs that may run at once. */
  readonly size: number;
  /** @internal Identifies the limit to the broker. */
  readonly id: number;
  /** @internal The number of jobs that have started. */
  started = 0;
  /** @internal The calls that wait for another job of this limit. */
  readonly waits: SlotWaits;
  /** @internal Whether a handler has a weight above 1. */
  isWeighted = false;
  /** @internal The option that has created the limit, as warnings name it. */
  setting?: string;
  readonly #line = new Map<() => void, Share>();
  #free: number;
  /** The number of slots that were granted, and neither used nor released yet. */
  #reserved = 0;

  /** Throws a RefusedError unless `size` is a whole number from 1. */
  constructor(size: number) {
    if (!(size >= 1)) {
      throw invalid(`the concurrency limit is ${size}; use a whole number from 1`);
    }
    this.size = atOnce("the concurrency limit", size);
    this.#free = this.size;
    this.waits = new SlotWaits(this.size);

    const counter = globalThis as { [LAST_ID]?: number };
    this.id = (counter[LAST_ID] ?? 0) + 1;
    counter[LAST_ID] = this.id;
  }

  /** @internal Takes a slot and returns true, or else calls `granted` when it has got one. */
  acquire(granted: () => void, share: Share): boolean {
    if (this.#free > 0 && !this.isWeighted) {
      this.#free -= 1;
      return true;
    }
    this.#line.set(granted, share);
    this.#grant();
    return false;
  }

  /** @internal Gives up a place in line. */
  cancel(granted: () => void): void {
    this.#line.delete(granted);
  }

  /** @internal Frees a slot, or passes it directly to the next waiter. */
  release(): void {
    this.#free += 1;
    this.#grant();
  }

  /** @internal Counts a slot that a handler has reserved, or no longer reserves. */
  countReserved(change: 1 | -1): void {
    this.#reserved += change;
    this.#grant();
  }

  #grant(): void {
    while (this.#free > 0 && !(this.isWeighted && this.#reserved > 0)) {
      const [granted] = this.isWeighted ? [this.#nextByWeight()] : this.#line.keys();
      if (granted === undefined) {
        return;
      }
      this.#line.delete(granted);
      this.#free -= 1;
      granted();
    }
  }

  /** Every handler with room earns its weight, and the one with the most credit pays for all. */
  #nextByWeight(): (() => void) | undefined {
    let richest: { granted: () => void; share: Share } | undefined;
    let total = 0;
    for (const [granted, share] of this.#line) {
      if (share.room > 0) {
        share.credit += share.weight;
        total += share.weight;
        if (richest === undefined || share.credit > richest.share.credit) {
          richest = { granted, share };
        }
      }
    }
    if (richest !== undefined) {
      richest.share.credit -= total;
    }
    return richest?.granted;
  }
}

/**
 * Returns the weight if it is valid. Any other is ignored with a warning, because a program may
 * pass its own settings as options, with a `weight` that means something else.
 */
export function validWeight(weight: number | undefined, logger: Warner): number | undefined {
  if (weight === undefined || (Number.isInteger(weight) && weight >= 1 && weight <= WEIGHT_MAX)) {
    return weight;
  }
  const shown = typeof weight === "number" ? weight : "not a number";
  warnNow(logger, "a handler's weight is ignored", {
    why: `it is ${shown}; use a whole number from 1 to ${WEIGHT_MAX}`,
  });
  return undefined;
}

/** Creates the limit for the `concurrency` option of a worker or a router. */
export function limitFor(owner: "worker" | "router", size: number): SharedLimit {
  return Object.assign(new SharedLimit(size), { setting: `the ${owner}'s concurrency` });
}

/** Returns a warning if a limit overrides a handler's concurrency, or if its weight has no limit. */
export function ignoredOption(
  limit: SharedLimit | undefined,
  concurrency: number,
  weight: number,
): string | undefined {
  if (limit === undefined && weight > 1) {
    return "a weight has no effect without a shared limit; set the worker's concurrency";
  }
  // Infinity asks for as many as the limit allows.
  if (limit !== undefined && concurrency > limit.size && concurrency !== Infinity) {
    const setting = limit.setting ?? "the size of its SharedLimit";
    return `concurrency ${concurrency} is capped at ${limit.size} by a shared limit; raise ${setting}`;
  }
  return undefined;
}

/** One handler's access to a shared limit. It reserves a slot for the handler's next call. */
export class Gate {
  readonly #limit: SharedLimit;
  readonly #share: Share;
  #state: "idle" | "waiting" | "reserved" = "idle";
  #retry: () => void = () => {};

  constructor(limit: SharedLimit, weight: number, concurrency: number) {
    this.#limit = limit;
    this.#share = { weight, credit: 0, room: concurrency };
    if (weight > 1) {
      limit.isWeighted = true;
    }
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
      this.#request();
    }
    return this.#state === "reserved";
  }

  /**
   * Uses the reserved slot for a call. The returned function frees it and calls `done`. The handler
   * must reserve again or cancel once it has room.
   */
  enter(done: () => void): () => void {
    this.#state = "idle";
    this.#share.room -= 1;
    this.#limit.started += 1;
    if (this.#limit.isWeighted) {
      this.#request();
    }
    this.#limit.countReserved?.(-1);

    return () => {
      this.#share.room += 1;
      this.#limit.release();
      done();
    };
  }

  /** Gives up the reserved slot or the place in line, because no work is left. */
  cancel(): void {
    const wasReserved = this.#state === "reserved";
    this.#limit.cancel(this.#granted);
    this.#state = "idle";
    if (wasReserved) {
      this.#limit.release();
      this.#limit.countReserved?.(-1);
    }
  }

  #request(): void {
    this.#state = "waiting";
    if (this.#limit.acquire(this.#granted, this.#share)) {
      this.#markReserved();
    }
  }

  #markReserved(): void {
    this.#state = "reserved";
    this.#limit.countReserved?.(1);
  }

  readonly #granted = (): void => {
    this.#markReserved();
    // A stopping worker frees slots while it drains its subscriptions. No job may start in between.
    microtask(this.#retry);
  };
}
