// Whether both sides of one connection are still there: when this side must speak, and when the broker counts as dead. Sets no timer.

import type { Agreed } from "./exchange.js";
import { type Log, seconds } from "./log.js";

/** The longest that a timer may be late before what it says about silence is doubted. */
const TIMER_LATE_MS = 1_000;

/** The times at which each side spoke last. */
export class Heartbeat {
  heardAt: number = performance.now();
  saidAt: number = this.heardAt;
  readonly #agreed: Agreed;
  readonly #log: Log;
  /** The broker was silent for too long when a timer ran late; the next word, or the next look, decides. */
  #doubtful = false;

  constructor(agreed: Agreed, log: Log) {
    this.#agreed = agreed;
    this.#log = log;
  }

  /** When a heartbeat is due, or the broker has been silent for too long. */
  get dueAt(): number {
    return Math.min(this.saidAt + this.#agreed.heartbeatMs, this.heardAt + this.#agreed.silenceMs);
  }

  /** The broker has said something. */
  heard(): void {
    this.heardAt = performance.now();
    this.#doubtful = false;
  }

  /** This side speaks, or has lost the connection. Logs it if this side has missed its heartbeats. */
  said(): void {
    const now = performance.now();
    const { silenceMs } = this.#agreed;
    if (now - this.saidAt > silenceMs) {
      const why = `the client sent nothing for ${seconds(now - this.saidAt)}, and the broker ends the connection and its leases after ${seconds(silenceMs)}`;
      this.#log.warn("the event loop was blocked", { why: `${why}. Move long computations to a worker thread.` });
    }
    this.saidAt = now;
  }

  /** Whether the broker counts as dead, for a timer that was set to `timerAt`. */
  isDead(now: number, timerAt: number): boolean {
    const { silenceMs } = this.#agreed;
    if (now < this.heardAt + silenceMs) {
      return false;
    }
    if (now - timerAt <= TIMER_LATE_MS || this.#doubtful) {
      return true;
    }
    // The computer slept, or something kept the event loop busy: what the broker has said meanwhile is read after this.
    this.#doubtful = true;
    this.heardAt = now - silenceMs + TIMER_LATE_MS;
    return false;
  }
}
