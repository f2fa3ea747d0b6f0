// The subscription and the calls of a worker's `onDeadLetter` handler.

import { DeadLetter } from "./dead_letters.js";
import type { Delivery } from "./delivery.js";
import { reasonOf } from "./failure.js";
import type { Returned } from "./handlers.js";
import type { ConsumeOptions } from "./subscription.js";
import type { HandlerContext } from "./worker.js";

/** The option that registers a handler for the final failures of jobs with the body `Body`. */
export interface OnDeadLetter<Body> {
  /**
   * Runs at least once for each dead letter of the queue and group, which stays in place. A job that
   * expires without a failed attempt becomes a dead letter only with `on_expiry = "dlq"`.
   *
   * If the function exceeds `timeoutMs` or throws anything, even a `RejectError`, it is retried
   * with backoff until it returns. Calls run one at a time, outside of any shared limit.
   */
  onDeadLetter?: (letter: DeadLetter<Body>, context: HandlerContext) => Returned;
}

/** Derives the options of a dead letter handler from those of its job's handler. */
export function deadLetterOptions(job: ConsumeOptions): ConsumeOptions {
  const { group, startAt, timeoutMs, visibilityTimeoutMs, reads } = job;
  const inherited = Object.entries({ group, startAt, timeoutMs, visibilityTimeoutMs, reads });
  return {
    ...Object.fromEntries(inherited.filter(([, value]) => value !== undefined)),
    isDeadLetterHandler: true,
  };
}

/** Returns the dead letter that a delivery reports. If its payload is malformed, logs that. */
export function decodedLetter<Body>(report: Delivery<Body>): DeadLetter<Body> | undefined {
  const letter = report.as(DeadLetter<Body>);
  try {
    return letter.isUnreadable || letter.body !== undefined ? letter : undefined;
  } catch (error) {
    report.warn("a dead letter is skipped", reasonOf(error));
    return undefined;
  }
}
