// The calls of one subscription's handler: each begins after the client's turn and in a context of its own, ends at its time limit, and settles
// its messages. `subscription` decides which messages a call gets.

import { onAbort } from "./abort.js";
import { Link } from "./chain.js";
import type { Connection } from "./connection.js";
import { SlotWaits } from "./deadlock.js";
import type { Delivery } from "./delivery.js";
import { DecodeError, type QwerqError, UnavailableError, invalid } from "./errors.js";
import { reasonOf, stackOf, typedReasonOf } from "./failure.js";
import { CONSUMER_ENDED, RAN_OUT } from "./lease.js";
import type { About } from "./log.js";
import { Outbox } from "./outbox.js";
import { refusalOf } from "./publisher.js";
import { type Replay, isWait } from "./replay.js";
import { type Scope, scopes } from "./scope.js";
import type { Gate } from "./shared_limit.js";
import { background } from "./shutdown.js";
import { type Millis, toMillis } from "./time.js";
import type { TestLink } from "./transport.js";
import { defer } from "./turns.js";
import { RetryError, SnoozeError, checkReturned, is, verdictOf } from "./verdicts.js";

/** A handler that still runs so long after its cancellation is stuck. */
export const STUCK_MS = 5_000;

/** The least time for which a cancelled handler with a timeout holds back conflicting messages. */
const OVERLAP_WAIT_MS_MIN = 30_000;

/** So many cancelled handlers, and as many as may run at once, can still run before the subscription pauses. */
const ABANDONED_MAX = 100;

/** The time limit of a handler. */
export interface HandlerLimit {
  /** How long one call of the handler may take. Then its `signal` is aborted, the attempt fails, and the next message is taken. Default: no limit. */
  timeoutMs?: Millis;
}

/** Tells a handler to give up. */
export interface Cancellation {
  /** Aborted at `timeoutMs`, after `maxLeaseMs`, when an operator takes the message, and at the end of the grace period. Each call has its own. */
  readonly signal: AbortSignal;
}

/** What a handler returns: anything. With `unknown` here, the `resolve` of a `new Promise` in a handler would need an argument. */
export type Returned = void | Promise<void> | NonNullable<unknown> | null | undefined;

type Messages<T> = readonly Delivery<T>[];

/** The calls of one handler. */
export class Handlers {
  /** Called when a call has ended or was abandoned. */
  changed: () => void = () => {};
  /** The access to a shared limit, if the handler has one. */
  gate: Gate | undefined;
  /** Counts the calls that wait for a job which needs their slot. */
  slots: SlotWaits;
  /** For a dead letter handler, the event that is logged when a call fails. */
  failureEvent: string | undefined;
  /** Set unless the handler may drop the messages that have no lease. */
  replay: Replay | undefined;
  readonly queue: string;
  readonly #queueAndGroup: string;
  readonly #connection: Connection;
  readonly #concurrency: number;
  readonly #timeoutMs: number;
  readonly #scope: Scope = scopes();
  /** The calls that have begun and not returned. */
  readonly #runs = new Link<Run>();
  /** Without a group, the calls that have begun and not returned, by the ordering keys of their messages. */
  readonly #runsByKey = new Map<string, Run>();
  #running = 0;
  #abandoned = 0;
  #confirming = 0;

  constructor(connection: Connection, queue: string, group: string, concurrency: number, timeoutMs: Millis | undefined) {
    this.#connection = connection;
    this.queue = queue;
    this.#queueAndGroup = `${queue} ${group}`;
    this.#concurrency = concurrency;
    this.#timeoutMs = toMillis("timeoutMs", timeoutMs ?? Infinity);
    this.slots = new SlotWaits(concurrency);
    this.slots.queues.add(queue);
  }

  /** The link to the test broker, if the client uses one. */
  get testLink(): TestLink | undefined {
    return this.#connection.session?.testLink;
  }

  /** A call runs that is not cancelled. */
  get isBusy(): boolean {
    return this.#running > 0;
  }

  /** A call has returned whose ack waits for its publishes. */
  get isConfirming(): boolean {
    return this.#confirming > 0;
  }

  /** No further call can begin now. */
  get isFull(): boolean {
    return this.#running >= this.#concurrency || this.gate?.isWaiting === true;
  }

  /** So many cancelled calls still run that no message is taken. */
  get isPaused(): boolean {
    return this.#abandoned >= ABANDONED_MAX + this.#concurrency;
  }

  /** Records that a call has outlived its connection. */
  survive(run: Run): void {
    this.#connection.work.survivors.add(this.#queueAndGroup, run);
  }

  /** Whether the message must wait for such a call. */
  mustWait(message: Delivery<unknown>): boolean {
    const { survivors } = this.#connection.work;
    return !survivors.isEmpty && survivors.blocks(this.#queueAndGroup, message);
  }

  /** Cancels the calls that run. */
  cancelAll(reason: string): void {
    this.#runs.values().forEach((run) => run.cancel(reason));
  }

  /** Calls the handler, and settles what it has not settled itself. `done` is called when the handler has ended or is cancelled. Never rejects. */
  async run<T>(given: Messages<T>, handler: (messages: Messages<T>, run: Run) => unknown, done: () => void): Promise<void> {
    const { turns, stop } = this.#connection;
    this.#running += 1;
    // The handler of another subscription may have run since the last turn.
    while (turns.due) {
      await turns.next();
    }
    if (this.replay?.error !== undefined) {
      // This batch was collected before the failure.
      this.#running -= 1;
      done();
      return;
    }
    // Those whose leases have ended come again.
    const messages = given.some(isStale) ? given.filter((message) => !message.stale) : given;
    const run = new Run(messages, stop.signal, (reason) => {
      this.#abandon(messages, run, reason);
      done();
    });
    const link = this.#runs.add(run);
    run.outbox.slots = this.slots;
    if (this.#timeoutMs !== Infinity) {
      run.cancelIn(this.#timeoutMs, `the handler did not finish within its timeout of ${this.#timeoutMs} ms`);
    }
    let thrown: unknown;
    try {
      for (const message of messages) {
        message.begun(run);
        this.#watchKey(message, run);
      }
      if (messages.length > 0) {
        checkReturned(await this.#scope(() => run.outbox.run(() => handler(messages, run))));
      }
      if (run.outbox.isPending && !run.isCancelled) {
        void this.#ackAfterPublishes(run);
      } else {
        for (const message of messages) {
          message.ack();
        }
      }
    } catch (error) {
      thrown = error;
      if (!run.isCancelled) {
        this.#fail(messages, error);
      }
    }
    run.end();
    link.remove();
    if (run.isCancelled) {
      this.#abandoned -= 1;
      this.changed();
      return;
    }

    let again: Messages<T> = [];
    if (this.replay !== undefined && messages[0]?.isReplayed === true) {
      this.replay.stopIfFailed(messages, thrown);
      if (messages.some(({ outcome }) => isWait(outcome))) {
        again = await this.replay.awaitSnoozed(messages);
      }
    }
    this.#running -= 1;
    if (again.length > 0) {
      void this.run(again, handler, done);
    } else {
      done();
    }
  }

  /** Waits for the publishes of a call that has returned, and throws if one has failed that the program has not heard of. */
  async published({ outbox, messages }: Run): Promise<void> {
    try {
      await outbox.sent();
    } catch (error) {
      if (!messages.some((message) => message.held || message.stale)) {
        // The attempt cannot fail any more, so `close` must.
        this.#connection.unreported.add(refusalOf((error as Error).cause));
      }
      throw error;
    }
  }

  /**
   * Settles a message once its handler's publishes have their results. The next message does not wait
   * for this. Never rejects.
   */
  async #ackAfterPublishes(run: Run): Promise<void> {
    const { running } = this.#connection.work;
    running.begin();
    this.#confirming += 1;
    try {
      await this.published(run);
      run.messages.forEach((message) => message.ack());
    } catch (error) {
      this.#fail(run.messages, error);
      this.replay?.stopIfFailed(run.messages, error);
    }
    this.#confirming -= 1;
    running.end();
    this.changed();
  }

  /** Without a group, the broker does not hold back a message while its key is busy. Programs rely on that concurrency, so this only warns. */
  #watchKey({ leaseId, orderingKey }: Delivery<unknown>, run: Run): void {
    if (leaseId === undefined && orderingKey && this.#concurrency > 1) {
      const earlier = this.#runsByKey.get(orderingKey) ?? run;
      if (earlier !== run) {
        // A synchronous handler keeps the order, although its run ends only a few microtasks after it has returned.
        defer(() => {
          if (!earlier.isOver) {
            this.#connection.work.log.warnDistinct("a consumer without a group ignores ordering keys", this.queue, "set its concurrency to 1 to keep the order");
          }
        });
      }
      this.#runsByKey.set(orderingKey, run);
      run.onEnd(() => this.#runsByKey.delete(orderingKey));
    }
  }

  #fail(messages: Messages<unknown>, thrown: unknown): void {
    const { log } = this.#connection.work;
    const about = this.#about(messages);
    const verdict = verdictOf(thrown);
    if (verdict instanceof SnoozeError) {
      messages.forEach((message) => message.snooze(verdict.delayMs));
      return;
    }
    const [why, stack] = [reasonOf(thrown), stackOf(thrown)];
    const isDropped = messages[0]?.leaseId === undefined && messages[0]?.isReplayed !== true;
    const event = isDropped ? "a handler failed, and its message is dropped" : this.failureEvent;
    let reason = why;
    if (verdict instanceof RetryError) {
      messages.forEach((message) => message.failed({ reason: why, delayMs: verdict.delayMs }, stack));
      log.warn(event ?? "a handler asks for a retry", { ...about, why });
    } else if (verdict !== undefined || is(thrown, DecodeError)) {
      messages.forEach((message) => message.failed({ reject: why }, stack));
      log.warn(event ?? "a message is rejected", { ...about, why });
    } else {
      reason = typedReasonOf(thrown);
      messages.forEach((message) => message.failed({ reason }, stack));
      log.warn(event ?? "a handler failed", { ...about, thrown });
    }
    messages.forEach((message) => this.testLink?.failed(message.id, reason, thrown));
  }

  #abandon(messages: Messages<unknown>, run: Run, reason: string): void {
    const { log, leases, survivors } = this.#connection.work;
    const about = this.#about(messages);
    // A message that a shutdown interrupts skips the backoff, so that later ones do not overtake it.
    messages.forEach((message) => message.nack(reason === CONSUMER_ENDED ? { reason, delayMs: 0 } : { reason }));
    this.replay?.stopIfFailed(messages, undefined);
    // The handler may never return.
    run.unlessEnded(this.#timeoutMs === Infinity ? leases.maxLeaseMs : Math.max(this.#timeoutMs, OVERLAP_WAIT_MS_MIN), () => survivors.remove(run));
    log.warn(this.failureEvent ?? "a handler is cancelled", { ...about, why: reason });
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
  /** @internal */
  readonly outbox: Outbox = new Outbox();
  /** @internal */
  readonly messages: Messages<unknown>;
  readonly #closed: AbortSignal;
  readonly #abandon: (reason: string) => void;
  #controller: AbortController | undefined;
  #cancelled: QwerqError | undefined;
  #cleanUps: (() => void)[] | undefined;
  #isOver = false;

  constructor(messages: Messages<unknown>, closed: AbortSignal, abandon: (reason: string) => void) {
    this.messages = messages;
    this.#closed = closed;
    this.#abandon = abandon;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      const controller = (this.#controller = new AbortController());
      if (this.#cancelled !== undefined || this.#closed.aborted) {
        controller.abort(this.#cancelled ?? this.#closed.reason);
      } else if (!this.#isOver) {
        this.onEnd(onAbort(this.#closed, () => controller.abort(this.#closed.reason)));
      }
    }
    return this.#controller.signal;
  }

  /** @internal */
  get isCancelled(): boolean {
    return this.#cancelled !== undefined;
  }

  /** @internal Whether all of its other messages have ended. */
  holdsOnly(leaseId: Uint8Array): boolean {
    return this.messages.every((message) => !message.held || message.leaseId === leaseId);
  }

  /** @internal Fails the attempt, and aborts the signal. */
  cancel(reason: string = RAN_OUT, error?: QwerqError): void {
    if (this.#cancelled === undefined && !this.#isOver) {
      this.#cancelled = error ?? new UnavailableError("timeout", reason, { number: 2003 });
      this.outbox.close();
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
    this.onEnd(() => clearTimeout(timer));
  }

  /** @internal Calls back when the handler returns. */
  onEnd(act: () => void): void {
    (this.#cleanUps ??= []).push(act);
  }

  /** @internal */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** @internal */
  end(): void {
    this.#isOver = true;
    this.outbox.close();
    this.#cleanUps?.forEach((cleanUp) => cleanUp());
  }
}

/** Refuses a time limit that no handler can keep. */
export function checkLimit(limit: HandlerLimit): void {
  const timeoutMs = toMillis("timeoutMs", limit.timeoutMs);
  if (timeoutMs !== undefined && !(timeoutMs > 0)) {
    throw invalid(`timeoutMs is ${timeoutMs}, not a time above 0`);
  }
}

function isStale(message: Delivery<unknown>): boolean {
  return message.stale;
}
