// The state and the error of the test broker's `drain`.

import type { Job } from "./memory_queue.js";

/** A message that was rejected or ran out of attempts. */
export interface FailedJob {
  readonly queue: string;
  readonly id: string;
  /** The error of its last attempt. */
  readonly error: string;
}

/** The error of a drain in which jobs failed permanently, or whose work did not end. */
export class DrainError extends Error {
  override readonly name = "DrainError";
  /** The jobs that have failed since the previous drain. */
  readonly failures: readonly FailedJob[];

  constructor(message: string, failures: readonly FailedJob[]) {
    super(message);
    this.failures = failures;
  }
}

/** A drain in progress. */
export class Drain {
  /** Resolves when `end` is called. */
  readonly idle: Promise<void>;
  #resolve: (() => void) | undefined;
  #deliveriesLeft: number;
  #endless: string | undefined;

  constructor(deliveries: number) {
    this.#deliveriesLeft = deliveries;
    this.idle = new Promise((resolve) => (this.#resolve = resolve));
  }

  /** Whether a delivery would have exceeded the limit. */
  get isEndless(): boolean {
    return this.#endless !== undefined;
  }

  /** Counts a delivery, and returns false if it would exceed the limit. */
  admits(queue: string, job: Job): boolean {
    if (this.#deliveriesLeft > 0) {
      this.#deliveriesLeft -= 1;
      return true;
    }
    const error = job.failures.at(-1)?.reason;
    const lastError = error === undefined ? "" : ` (last error: ${error})`;
    this.#endless = `the work in queue ${queue} does not end${lastError}`;
    return false;
  }

  /** Reports that no message is in flight and none can be delivered. */
  end(): void {
    this.#resolve?.();
  }

  /** Throws a `DrainError` if the limit was reached or jobs have failed. */
  check(failures: readonly FailedJob[]): void {
    if (this.#endless !== undefined) {
      const cause =
        "a job publishes itself or is retried forever, or the test needs a higher `drainLimit`";
      throw new DrainError(`${this.#endless}; ${cause}`, failures);
    }
    if (failures.length > 0) {
      const lines = failures.map(({ queue, id, error }) => `\n  ${queue} ${id}: ${error}`);
      throw new DrainError(`jobs have failed:${lines.join("")}`, failures);
    }
  }
}
