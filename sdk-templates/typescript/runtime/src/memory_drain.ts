// The state and the error of the test broker's `drain`.

import type { Job } from "./memory_queue.js";
import { formatId } from "./message_id.js";

/** A message that was rejected or ran out of attempts. */
export interface FailedJob {
  readonly queue: string;
  readonly id: string;
  /** The error of its last attempt. */
  readonly error: string;
}

/**
 * The error of a drain in which jobs failed permanently, or whose work did not end. Its `cause` is
 * the exception of the first failed job whose handler threw one.
 */
export class DrainError extends Error {
  override readonly name = "DrainError";
  /** The jobs that have failed since the previous drain. */
  readonly failures: readonly FailedJob[];

  constructor(message: string, failures: readonly FailedJob[], options?: { cause?: unknown }) {
    super(message, options);
    this.failures = failures;
  }
}

/** The exceptions of handlers, by message and by the reason that the broker received. */
export class HandlerErrors {
  readonly #thrown = new Map<string, unknown>();

  /** Records what a handler threw. */
  add(id: string, reason: string, thrown: unknown): void {
    this.#thrown.set(`${id} ${reason}`, thrown);
  }

  /** Returns error options with the first exception that has ended one of the jobs, if any. */
  firstCause(jobs: readonly FailedJob[]): { cause?: unknown } {
    const keys = jobs.map(({ id, error }) => `${id} ${error}`);
    const key = keys.find((key) => this.#thrown.has(key));
    return key === undefined ? {} : { cause: this.#thrown.get(key) };
  }
}

/** A drain in progress. */
export class Drain {
  /** Resolves when `end` is called. */
  readonly idle: Promise<void>;
  #resolve: (() => void) | undefined;
  #deliveriesLeft: number;
  /** The job that would have exceeded the limit. */
  #endless: FailedJob | undefined;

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
    if (job.isLimitedRetry === true) {
      job.isLimitedRetry = false;
      return true;
    }
    if (this.#deliveriesLeft > 0) {
      this.#deliveriesLeft -= 1;
      return true;
    }
    const error = job.failures.at(-1)?.reason ?? "";
    this.#endless = { queue, id: formatId(job.message.id), error };
    return false;
  }

  /** Reports that no message is in flight and none can be delivered. */
  end(): void {
    this.#resolve?.();
  }

  /** Throws a `DrainError` if the limit was reached or jobs have failed. */
  check(failures: readonly FailedJob[], errors: HandlerErrors): void {
    if (this.#endless !== undefined) {
      const { queue, error } = this.#endless;
      const lastError = error === "" ? "" : ` (last error: ${error})`;
      const advice =
        "a job publishes itself or is retried forever, or the test needs a higher `drainLimit`";
      throw new DrainError(
        `the work in queue ${queue} does not end${lastError}; ${advice}`,
        failures,
        errors.firstCause([this.#endless, ...failures]),
      );
    }
    if (failures.length > 0) {
      const lines = failures.map(({ queue, id, error }) => `\n  ${queue} ${id}: ${error}`);
      throw new DrainError(
        `jobs have failed:${lines.join("")}`,
        failures,
        errors.firstCause(failures),
      );
    }
  }
}
