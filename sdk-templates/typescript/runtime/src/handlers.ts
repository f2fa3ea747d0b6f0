// The calls of one subscription's handler: each begins after the client's turn and in a context of its own, ends at its time limit, and settles
// its messages. `subscription` decides which messages a call gets.

import { onAbort } from "./abort.js";
import type { Connection } from "./connection.js";
import type { Delivery } from "./delivery.js";
import { DecodeError, QwerqError, RefusedError, UnavailableError } from "./errors.js";
import { reasonOf, typedReasonOf } from "./failure.js";
import { RAN_OUT } from "./lease.js";
import type { About } from "./log.js";
import { type Scope, scopes } from "./scope.js";
import { background } from "./shutdown.js";

/** A handler that still runs so long after its cancellation is stuck. */
export const STUCK_MS = 5_000;

/** So many cancelled handlers, and as many as may run at once, can still run before the subscription pauses. */
const ABANDONED_MAX = 100;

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

  constructor(reason: string, options: { delayMs: number; cause?: unknown }) {
    super("retry", reason, options);
    this.delayMs = options.delayMs;
  }

  override get retryable(): boolean {
    return true;
  }
}

/** The time limit of a handler. */
export interface HandlerLimit {
  /** How long one call of the handler may take. Then its `signal` is aborted, the attempt fails, and the next message is taken. Default: no limit. */
  timeoutMs?: number;
}

/** Tells a handler to give up. */
export interface Cancellation {
  /** Aborted at `timeoutMs`, when the lease has run out after `maxLeaseMs`, and when the client has closed. Each call has its own. */
  readonly signal: AbortSignal;
}

type Messages<T> = readonly Delivery<T>[];

/** The calls of one handler. */
export class Handlers {
  /** Called when a call has ended or was abandoned. */
  changed: () => void = () => {};
  readonly queue: string;
  readonly #connection: Connection;
  readonly #concurrency: number;
  readonly #timeoutMs: number;
  readonly #scope: Scope = scopes();
  #running = 0;
  #abandoned = 0;

  constructor(connection: Connection, queue: string, concurrency: number, timeoutMs: number | undefined) {
    this.#connection = connection;
    this.queue = queue;
    this.#concurrency = concurrency;
    this.#timeoutMs = timeoutMs ?? Infinity;
  }

  /** A call runs that is not cancelled. */
  get isBusy(): boolean {
    return this.#running > 0;
  }

  /** No further call can begin now. */
  get isFull(): boolean {
    return this.#running >= this.#concurrency;
  }

  /** So many cancelled calls still run that no message is taken. */
  get isPaused(): boolean {
    return this.#abandoned >= ABANDONED_MAX + this.#concurrency;
  }

  /** Calls the handler, and settles what it has not settled itself. `done` is called when the handler has ended or is cancelled. Never rejects. */
  async run<T>(given: Messages<T>, handler: (messages: Messages<T>, run: Run) => void | Promise<void>, done: () => void): Promise<void> {
    const { turns, stop } = this.#connection;
    this.#running += 1;
    // The handler of another subscription may have run since the last turn.
    while (turns.due) {
      await turns.next();
    }
    // Those whose leases have ended come again.
    const messages = given.some(isStale) ? given.filter((message) => !message.stale) : given;
    const run = new Run(stop.signal, (reason) => {
      this.#abandon(messages, run, reason);
      done();
    });
    if (this.#timeoutMs !== Infinity) {
      run.cancelIn(this.#timeoutMs, `the handler did not finish within its timeout of ${this.#timeoutMs} ms`);
    }
    try {
      for (const message of messages) {
        message.begun(run);
      }
      if (messages.length > 0) {
        await this.#scope(() => handler(messages, run));
      }
      for (const message of messages) {
        message.ack();
      }
    } catch (error) {
      if (!run.isCancelled) {
        this.#fail(messages, error);
      }
    }
    run.end();
    if (run.isCancelled) {
      this.#abandoned -= 1;
      this.changed();
    } else {
      this.#running -= 1;
      done();
    }
  }

  #fail(messages: Messages<unknown>, thrown: unknown): void {
    const { log } = this.#connection.work;
    const about = this.#about(messages);
    if (is(thrown, RejectError) || is(thrown, DecodeError)) {
      const why = reasonOf(thrown);
      messages.forEach((message) => message.reject(why));
      log.warn("a message is rejected", { ...about, why });
    } else if (is(thrown, RetryError)) {
      const why = reasonOf(thrown);
      messages.forEach((message) => message.nack({ reason: why, delayMs: thrown.delayMs }));
      log.warn("a handler asks for a retry", { ...about, why });
    } else {
      const reason = typedReasonOf(thrown);
      messages.forEach((message) => message.nack({ reason }));
      log.warn("a handler failed", { ...about, thrown });
    }
  }

  #abandon(messages: Messages<unknown>, run: Run, reason: string): void {
    const { log } = this.#connection.work;
    const about = this.#about(messages);
    messages.forEach((message) => message.nack({ reason }));
    log.warn("a handler is cancelled", { ...about, why: reason });
    run.unlessEnded(STUCK_MS, () => log.warn("a handler is stuck", { ...about, unique: true, why: "it still runs 5 s after its signal was aborted" }));
    this.#running -= 1;
    this.#abandoned += 1;
    if (this.isPaused) {
      log.warn("no message is taken until a stuck handler returns", { queue: this.queue, why: `${this.#abandoned} cancelled handlers still run` });
    }
  }

  #about([first]: Messages<unknown>): About {
    return { queue: this.queue, id: first?.id, attempt: first?.attempt };
  }
}

/** One call of a handler. It makes its signal and its timers only when they are needed. */
export class Run implements Cancellation {
  readonly #closed: AbortSignal;
  readonly #abandon: (reason: string) => void;
  #controller: AbortController | undefined;
  #cancelled: QwerqError | undefined;
  #cleanUps: (() => void)[] | undefined;
  #isOver = false;

  constructor(closed: AbortSignal, abandon: (reason: string) => void) {
    this.#closed = closed;
    this.#abandon = abandon;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      const controller = (this.#controller = new AbortController());
      if (this.#cancelled !== undefined || this.#closed.aborted) {
        controller.abort(this.#cancelled ?? this.#closed.reason);
      } else if (!this.#isOver) {
        (this.#cleanUps ??= []).push(onAbort(this.#closed, () => controller.abort(this.#closed.reason)));
      }
    }
    return this.#controller.signal;
  }

  /** @internal */
  get isCancelled(): boolean {
    return this.#cancelled !== undefined;
  }

  /** @internal Fails the attempt, and aborts the signal. */
  cancel(reason: string = RAN_OUT): void {
    if (this.#cancelled === undefined && !this.#isOver) {
      this.#cancelled = new UnavailableError("timeout", reason, { number: 2003 });
      this.#abandon(reason);
      this.#controller?.abort(this.#cancelled);
    }
  }

  /** @internal */
  cancelIn(ms: number, reason?: string): void {
    this.unlessEnded(ms, () => this.cancel(reason));
  }

  /** @internal Acts if the handler still runs after so long. */
  unlessEnded(ms: number, act: () => void): void {
    const timer = background(act, ms);
    (this.#cleanUps ??= []).push(() => clearTimeout(timer));
  }

  /** @internal */
  end(): void {
    this.#isOver = true;
    this.#cleanUps?.forEach((cleanUp) => cleanUp());
  }
}

/** Refuses a time limit that no handler can keep. */
export function checkLimit({ timeoutMs }: HandlerLimit): void {
  if (timeoutMs !== undefined && !(timeoutMs > 0)) {
    throw new RefusedError("invalid-argument", `timeoutMs is ${timeoutMs}, not a time above 0`, { number: 1001 });
  }
}

function isStale(message: Delivery<unknown>): boolean {
  return message.stale;
}

/** As `instanceof`, which can throw for a proxy or a getter. */
function is<E>(thrown: unknown, type: new (...args: never[]) => E): thrown is E {
  try {
    return thrown instanceof type;
  } catch {
    return false;
  }
}
