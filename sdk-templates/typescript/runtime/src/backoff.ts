// How long to wait before connecting again: exponential with full jitter, so that many clients do not come back at once.

import { type Millis, toMillis } from "./time.js";

/** A connection that lasted so long was a good one; the waits start small again after it. */
const GOOD_CONNECTION_MS = 5_000;

/** A connection that was made without delay must last this long before the next one is. */
const HANDOVER_GAP_MS = 1_000;

/** For this long after a cluster's leader is lost, attempts are at most `FAILOVER_PAUSE_MS` apart. */
const FAILOVER_MS = 3_000;
const FAILOVER_PAUSE_MS = 100;

/** The longest wait while there are leases to claim, which the broker reserves only briefly. */
const CLAIM_PAUSE_MS = 1_000;

/** The longest wait while no broker is ready, unless the program has set one of the options. */
const OUTAGE_PAUSE_MS = 1_000;

/** What a client does when its connection is lost. Without any of these options, it tries at least once a second while the broker is down. */
export interface ReconnectOptions {
  /** The first wait is between 0 and this. Default: 100 ms. */
  firstMs?: Millis;
  /** Later waits are between 0 and at most this. Default: 10 s. */
  maxMs?: Millis;
  /** Consecutive attempts before the client closes; 0: a lost connection closes it. Default: no limit. */
  attempts?: number;
}

/** The waits of one client. */
export class Backoff {
  /** Whether the program has left the waits to the client. */
  readonly isDefault: boolean;
  readonly #firstMs: number;
  readonly #maxMs: number;
  readonly #attempts: number;
  #doublings = 0;
  #failures = 0;
  #hasHurried = false;
  #isImmediate = false;
  #failoverUntil = 0;

  constructor(options: ReconnectOptions = {}) {
    this.isDefault = (options.firstMs ?? options.maxMs ?? options.attempts) === undefined;
    this.#firstMs = toMillis("firstMs", options.firstMs ?? 100);
    this.#maxMs = toMillis("maxMs", options.maxMs ?? 10_000);
    this.#attempts = options.attempts ?? Infinity;
  }

  /** The wait before an extra attempt after `hurry`, if one is due. These do not count toward `attempts`. */
  extra(): number | undefined {
    if (this.#isImmediate) {
      this.#isImmediate = false;
      return 0;
    }
    return performance.now() < this.#failoverUntil ? Math.random() * FAILOVER_PAUSE_MS : undefined;
  }

  /** The wait before the next attempt; `undefined` when there have been enough. `isOutage` means that the last one found no broker that was ready. */
  next(hasClaims = false, isOutage = false): number | undefined {
    if (this.#failures >= this.#attempts) {
      return undefined;
    }
    this.#failures += 1;
    if (isOutage && this.isDefault && this.longestMs > OUTAGE_PAUSE_MS) {
      return Math.random() * OUTAGE_PAUSE_MS;
    }
    // Shorter waits would make a client with limited attempts give up sooner.
    const longest = Math.min(this.longestMs, hasClaims && this.#attempts === Infinity ? CLAIM_PAUSE_MS : Infinity);
    this.#doublings += 1;
    return Math.random() * longest;
  }

  /** An attempt succeeded. The waits stay long until the connection has proved good. */
  connected(): void {
    this.#failures = 0;
  }

  /** A connection ended after so long. */
  lasted(ms: number): void {
    this.#hasHurried &&= ms < HANDOVER_GAP_MS;
    this.#failoverUntil = 0;
    if (ms >= GOOD_CONNECTION_MS) {
      this.#doublings = 0;
    }
  }

  /** Adds an attempt without delay, and frequent ones during a failover, unless that has just led to a short-lived connection. */
  hurry(isFailover: boolean): void {
    if (!this.#hasHurried && this.#attempts > 0) {
      this.#hasHurried = true;
      this.#isImmediate = true;
      this.#failoverUntil = isFailover ? performance.now() + FAILOVER_MS : 0;
    }
  }

  /** The longest that the next wait can be. */
  get longestMs(): number {
    // After 1,024 doublings the factor is infinite, and its product with 0 is NaN.
    return this.#firstMs === 0 ? 0 : Math.min(this.#firstMs * 2 ** this.#doublings, this.#maxMs);
  }
}
