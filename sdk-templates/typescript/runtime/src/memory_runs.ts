// The key runs of the test broker: consecutive messages of an ordering key in one batch.

import type { Job } from "./memory_queue.js";

/** A settlement that waits for the rest of its run. */
interface Outcome {
  readonly isFailure: boolean;
  /** Applies the settlement. */
  apply(): void;
  /** Returns the message instead, without using up an attempt. */
  release(): void;
}

/** The messages of one ordering key that a batch handler holds. */
export class KeyRun {
  readonly #lengthMax: number;
  readonly #members: Job[] = [];
  readonly #outcomes = new Map<Job, Outcome>();

  constructor(lengthMax: number) {
    this.#lengthMax = lengthMax;
  }

  /** Whether it takes another message. A settlement shows that its batch has started. */
  get isOpen(): boolean {
    return this.#outcomes.size === 0 && this.#members.length < this.#lengthMax;
  }

  /** Appends a message, and returns the sequence number of the one that it follows. */
  add(job: Job): bigint | undefined {
    const follows = this.#members.at(-1)?.message.seq;
    this.#members.push(job);
    return follows;
  }

  /**
   * Records an outcome. After the last one, it applies them all in the order of the run. Behind a
   * message that will be redelivered, the others are released instead. Only the first failure uses
   * up an attempt.
   */
  settle(job: Job, outcome: Outcome): void {
    this.#outcomes.set(job, outcome);
    if (this.#outcomes.size < this.#members.length) {
      return;
    }

    let isReturning = false;
    let hasFailure = false;
    for (const member of this.#members) {
      const own = this.#outcomes.get(member) as Outcome;
      if (isReturning || (own.isFailure && hasFailure)) {
        own.release();
      } else {
        own.apply();
      }
      member.isIsolated ||= own.isFailure;
      isReturning ||= member.end === undefined;
      hasFailure ||= own.isFailure;
    }
  }
}
