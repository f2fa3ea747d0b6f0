// What a handler throws to say what becomes of its message. A verdict also counts inside another error.

import { checkMillis } from "./encode.js";
import { QwerqError } from "./errors.js";
import { errorsIn } from "./failure.js";
import { type Millis, toMillis } from "./time.js";

/** A handler throws it when its message is hopeless: it goes to failure handling at once, which is the dead letter queue by default. */
export class RejectError extends QwerqError {
  static override readonly qwerqKind: string = "RejectError";

  constructor(reason: string, options: { cause?: unknown } = {}) {
    super("rejected", reason, options);
  }
}

/** A handler throws it when its message is to come again after `delayMs`, and not after the queue's `retry_backoff`. */
export class RetryError extends QwerqError {
  static override readonly qwerqKind: string = "RetryError";
  /** How long to wait before the next attempt. */
  readonly delayMs: number;

  constructor(reason: string, options: { delayMs: Millis; cause?: unknown }) {
    super("retry", reason, options);
    this.delayMs = toMillis("delayMs", options.delayMs);
  }

  override get retryable(): boolean {
    return true;
  }
}

/** A handler throws it when its message is to come again after `delayMs`. That is no failure, and it costs no attempt. */
export class SnoozeError extends QwerqError {
  static override readonly qwerqKind: string = "SnoozeError";
  /** How long to wait before the next delivery. */
  readonly delayMs: number;

  /** Throws a RefusedError for a delay that is negative or no number. */
  constructor(delayMs: Millis) {
    super("snoozed", "snoozed");
    this.delayMs = toMillis("the delay of a snooze", delayMs);
    checkMillis("the delay of a snooze", this.delayMs ?? Number.NaN);
  }
}

type Verdict = RejectError | RetryError | SnoozeError;

/** The outermost verdict in what was thrown. Never throws. */
export function verdictOf(thrown: unknown): Verdict | undefined {
  return errorsIn(thrown).find(isVerdict);
}

/** Whether what was thrown snoozes the message. Hooks use it to tell a snooze from a failure. */
export function isSnooze(thrown: unknown): boolean {
  return verdictOf(thrown) instanceof SnoozeError;
}

/** What a handler returns is ignored, unless an acknowledgement would be wrong. */
export function checkReturned(value: unknown): void {
  if (typeof value !== "object") {
    return;
  }
  if (isVerdict(value)) {
    throw value;
  }
  if (Object.prototype.toString.call(value).endsWith("Generator]")) {
    throw new TypeError("the handler is a generator, so its body has not run; remove the `*`");
  }
}

function isVerdict(value: unknown): value is Verdict {
  return is(value, RejectError) || is(value, RetryError) || is(value, SnoozeError);
}

/** As `instanceof`, which can throw for a proxy or a getter. */
export function is<E>(thrown: unknown, type: new (...args: never[]) => E): thrown is E {
  try {
    return thrown instanceof type;
  } catch {
    return false;
  }
}
