// Detects a handler that waits for a job which needs the handler's own slot. Another process may
// still run that job, so the wait is only reported, and never refused.

import type { Log } from "./log.js";

/** A wait by a handler that holds a slot. */
export interface SlotWait {
  /** Explains why the job may not start. */
  readonly cause: string;
  end(): void;
}

/** Counts the waiting calls of a shared limit, or of a handler without one. */
export class SlotWaits {
  /** The queues whose handlers take these slots. */
  readonly queues: Set<string> = new Set();
  readonly #size: number;
  /** The number of pending waits of each call. */
  readonly #calls = new Map<object, number>();

  constructor(size: number) {
    this.#size = size;
  }

  /** Records a wait for a job of `queue`, if it needs one of the slots. Logs when all calls wait. */
  begin(call: object, queue: string, log: Log): SlotWait | undefined {
    if (!this.queues.has(queue)) {
      return undefined;
    }

    const cause = `the waiting handler holds a slot of the concurrency limit (${this.#size}) that queue ${queue} needs too; run that job under another limit`;
    this.#count(call, 1);
    if (this.#calls.size >= this.#size) {
      const event = "possible deadlock: every slot is held by a handler that waits for another job";
      log.warn(event, { why: cause });
    }
    return { cause, end: () => this.#count(call, -1) };
  }

  #count(call: object, change: number): void {
    const waits = (this.#calls.get(call) ?? 0) + change;
    if (waits === 0) {
      this.#calls.delete(call);
    } else {
      this.#calls.set(call, waits);
    }
  }
}
