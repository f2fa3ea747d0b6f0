// A worker: handlers for queues, run until the program is told to stop. Owns when things begin and end. Messages come by `subscription`,
// batches are collected in `batches`, and `handlers` settles them.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { onAbort } from "./abort.js";
import { Arrivals, type BatchLimits, Batches } from "./batches.js";
import type { Client } from "./client.js";
import { type OnDeadLetter, deadLetterOptions, decodedLetter } from "./dead_letter_handler.js";
import { type Delivery, optional } from "./delivery.js";
import { atOnce } from "./encode.js";
import { ClosedError, UnavailableError, invalid } from "./errors.js";
import { type Cancellation, type Handlers, type Returned, type Run, checkLimit } from "./handlers.js";
import { handleWith } from "./hooks.js";
import { CONSUMER_ENDED } from "./lease.js";
import { warnNow } from "./log.js";
import type { MessageInput, Replying } from "./message_input.js";
import type { Queue, ResultQueue } from "./queue.js";
import type { CallContext, ServeOptions } from "./responder.js";
import { type Processed, RAW_RESULTS, type ResultWriter, isResult, returning } from "./results.js";
import type { RouterControls } from "./router.js";
import {
  type AnyJobs,
  type AnyMethods,
  type CheckHandlers,
  type HandlersOf,
  type ImplementOptions,
  boundHandler,
  requireHandlers,
  routes,
} from "./router_handlers.js";
import type { Service } from "./service.js";
import { Gate, type SharedLimit, ignoredOption, limitFor, validWeight } from "./shared_limit.js";
import { TIMER_MS_MAX } from "./shutdown.js";
import { closeOnSignals } from "./signals.js";
import type { CheckResult, InGroup, StrictQueue, StrictResultQueue, StrictService, StrictTypes, Typed } from "./strict.js";
import type { Input } from "./strict_fields.js";
import type { LinkedReturn } from "./strict_links.js";
import type { ConsumeOptions, Subscription } from "./subscription.js";
import { toMillis } from "./time.js";
import { checkReturned } from "./verdicts.js";

export { SharedLimit } from "./shared_limit.js";
export { RejectError, RetryError, SnoozeError, isSnooze } from "./verdicts.js";

/** How a worker consumes a queue. */
export type HandleOptions = Omit<ConsumeOptions, "signal" | "tail" | "shared" | "delivered" | "gate" | "isDeadLetterHandler"> & {
  /** A limit shared with other handlers, which replaces that of the worker. `concurrency` defaults to its size, and cannot exceed it. */
  limit?: SharedLimit;
  /** Its share of the turns under a shared limit, from 1 to 1,000. While several queues have jobs waiting, they get free slots in that proportion. Default: 1. */
  weight?: number;
};

/** The settings of a worker. */
export interface WorkerOptions {
  /** How many jobs run at once across all handlers. Queues take turns, and a batch counts as one job. Default: no shared limit. */
  concurrency?: number;
}

/** How a worker consumes a queue in batches; `concurrency` is how many batches are worked on at once. */
export type BatchOptions = HandleOptions & BatchLimits;

/** What a handler knows about its worker. */
export interface WorkerContext {
  /** The consumer group. */
  readonly group: string;
  /** Aborted when the worker stops. What runs is finished all the same; long work may return early instead. */
  readonly stopping: AbortSignal;
}

/** What a handler gets beside its message. */
export interface HandlerContext extends WorkerContext, Cancellation {}

/** Makes the signal only for a handler that asks for it. */
class Context implements HandlerContext {
  readonly group: string;
  readonly stopping: AbortSignal;
  readonly #run: Run;

  constructor(group: string, stopping: AbortSignal, run: Run) {
    this.group = group;
    this.stopping = stopping;
    this.#run = run;
  }

  get signal(): AbortSignal {
    return this.#run.signal;
  }
}

/** Something that runs: a queue's handler, or a service. */
interface Part {
  /** Resolves when the broker has agreed. */
  readonly ready: Promise<unknown>;
  /** Works until the worker stops; rejects with what ended it earlier. */
  work(): Promise<void>;
  /** Takes nothing more. With `work` it has ended when what runs is done. */
  stop(): Promise<void> | void;
}

/**
 * Handlers for queues, on one connection. `run` ends at SIGTERM or Ctrl-C: the worker takes nothing more, gives back what waits, finishes what
 * runs, and has all of it confirmed. The client stays open for the rest of the program.
 *
 * A message is acknowledged when its handler returns. When it throws, the message comes again after the queue's `retry_backoff`, until
 * `max_deliveries`; a RetryError says when, a RejectError that there is no point, and a SnoozeError costs no attempt. What is no message of the
 * contract is rejected.
 */
export class Worker {
  /** Resolves when every queue is open: the place for a readiness probe. */
  readonly ready: Promise<void>;
  readonly #client: Client;
  readonly #limit: SharedLimit | undefined;
  readonly #stop = new AbortController();
  readonly #parts: (() => Part)[] = [];
  readonly #handlers: Handlers[] = [];
  /** The handlers of calls that run, by the queues that they work for. */
  readonly #running = new Set<{ readonly queue: string }>();
  /** The parts that were opened, and their work. */
  readonly #open: { readonly part: Part; readonly working: Promise<void> }[] = [];
  /** Aborted when the grace period has ended before the handlers. */
  readonly #late = new AbortController();
  #stopped: Promise<void> | undefined;
  #readyDone: { resolve(): void; reject(error: unknown): void } | undefined;

  /** For the queues of a generated client, or of an untyped one: `{ client }`. */
  constructor(queues: { readonly client: Client }, { concurrency }: WorkerOptions = {}) {
    this.#client = queues.client;
    this.#limit = concurrency === undefined ? undefined : limitFor("worker", concurrency);
    this.ready = new Promise((resolve, reject) => {
      this.#readyDone = { resolve, reject };
    });
    this.ready.catch(() => {});
  }

  /**
   * Handles the messages of a queue one by one, `concurrency` (1) at once. A queue without a contract is given by its name. A returned value
   * that fits the contract's result is sent, and any other is ignored.
   */
  handle<D extends DescMessage = never, T extends StrictTypes = never, Name = never>(
    queue: Queue<D> | StrictQueue<T> | QueueName<Name>,
    handler: (message: Delivery<Body<D, T, Name>>, context: HandlerContext) => Returned,
    options?: OptionsFor<T, HandleOptions> & OnDeadLetter<Body<D, T, Name>>,
  ): this;
  handle(
    queue: Queue<DescMessage> | string,
    handler: (message: Delivery<never>, context: HandlerContext) => Returned,
    options: HandleOptions = {},
  ): this {
    const results = (queue as Partial<ResultQueue<DescMessage, DescMessage>>).results;
    const plain: Handling = (messages, context) => handler(messages[0] as Delivery<never>, context);
    let one = plain;
    if (results !== undefined && options.returnsResults !== true) {
      const sending = returning(async (message: Delivery<unknown>, context: HandlerContext) => {
        const value = await plain([message], context);
        checkReturned(value);
        // A reader without a group has no ack that could carry a result.
        return message.leaseId !== undefined && isResult(results, value) ? (value as never) : undefined;
      }, results);
      one = (messages, context) => sending(messages[0] as Delivery<unknown>, context);
    }
    return this.#consume(queue, options, undefined, (attempt, gate) => (message, done) => attempt([message], one, gate?.enter(done) ?? done));
  }

  /** As `handle`, but whatever the handler returns must be the message's result, for `wait` and `status`. A wrong result makes a dead letter at once. */
  process<D extends DescMessage = never, R extends DescMessage = never, T extends StrictTypes = never, Name = never, V extends Processed<Input<T["result"]>> = never>(
    this: CheckResult<V, T>,
    queue: ResultQueue<D, R> | StrictResultQueue<T> | QueueName<Name>,
    handler: (message: Delivery<Body<D, T, Name>>, context: HandlerContext) => [T] extends [never] ? Processed<MessageInput<R> | Bytes<Name>> : LinkedReturn<V, T["result"]>,
    options?: OptionsFor<T, HandleOptions> & OnDeadLetter<Body<D, T, Name>>,
  ): this;
  process(
    queue: ResultQueue<DescMessage, DescMessage> | string,
    handler: (message: Delivery<never>, context: HandlerContext) => unknown,
    options?: HandleOptions,
  ): this {
    const writer: ResultWriter<unknown> | undefined = typeof queue === "string" ? RAW_RESULTS : queue.results;
    if (writer === undefined) {
      throw new TypeError("the queue's contract has no result; use `handle`, or give it one and run `qwer-q gen` again");
    }
    return this.handle(queue as string, returning(handler, writer) as (message: Delivery<unknown>, context: HandlerContext) => Returned, { ...options, returnsResults: true });
  }

  /**
   * Handles every job type of a router, or every method of a service. `handlers` is an object or a class instance, and a missing handler is
   * a compile error. Job types share `concurrency`, which defaults to the worker's limit, or else to 1. For a service it is the only
   * option, applies to each method, and defaults to 32.
   */
  implement<Jobs, Group extends string, H extends HandlersOf<Jobs>, Chosen extends Group = Group>(
    this: CheckHandlers<H, Jobs>,
    router: RouterControls<Jobs, Group> | Jobs,
    handlers: Jobs[keyof Jobs] extends Typed<unknown> ? H : HandlersOf<Jobs>,
    options?: ImplementOptions<Jobs, Chosen>,
  ): this;
  implement(router: RouterControls<AnyJobs> | AnyMethods, handlers: object, given: ImplementOptions<AnyJobs> = {}): this {
    if (!("$jobs" in router)) {
      if (Object.entries(given).some(([name, value]) => name !== "concurrency" && value !== undefined)) {
        throw new TypeError("the only option of a service is `concurrency`");
      }
      requireHandlers("methods", Object.keys(router), handlers);
      for (const [name, method] of Object.entries(router)) {
        this.serve(method, boundHandler(handlers, name), given);
      }
      return this;
    }
    for (const { queue, handler, options } of routes(router.$jobs as AnyJobs, handlers, given, this.#limit)) {
      if ("results" in queue) {
        this.process(queue as ResultQueue<DescMessage, DescMessage>, handler, options);
      } else {
        this.handle(queue, handler, options);
      }
    }
    return this;
  }

  /**
   * Handles the messages of a queue in batches: `messages` (100) of them, or fewer when the first one has waited for `waitMs` (1 s). What the handler
   * throws goes for all that it has not settled itself. After two failures, a message has its last attempt alone.
   */
  handleBatch<D extends DescMessage = never, T extends StrictTypes = never, Name = never>(
    queue: Queue<D> | StrictQueue<T> | QueueName<Name>,
    handler: (messages: readonly Delivery<Body<D, T, Name>>[], context: HandlerContext) => Returned,
    options?: OptionsFor<T, BatchOptions> & OnDeadLetter<Body<D, T, Name>>,
  ): this;
  handleBatch(
    queue: Queue<DescMessage> | string,
    handler: (messages: readonly Delivery<never>[], context: HandlerContext) => Returned,
    { messages = 100, waitMs: wait = 1_000, keyRuns = false, concurrency = 1, ...options }: BatchOptions = {},
  ): this {
    const waitMs = toMillis("waitMs", wait);
    const limits = { messages: atOnce("messages", messages) || 1, waitMs, keyRuns, concurrency: atOnce("concurrency", concurrency) || 1 };
    if (!(waitMs >= 0)) {
      throw invalid(`waitMs is ${waitMs}, not a time from 0`);
    }
    const together = limits.messages * limits.concurrency;
    const arrivals = new Arrivals();
    const consume = {
      // While a batch is worked on, the next one gathers here.
      prefetch: atOnce("prefetch", together * 2),
      ...options,
      concurrency: together,
      shared: { batchSize: limits.messages, keyRuns },
      delivered: arrivals.record.bind(arrivals),
    };
    const all: Handling = (batch, context) => handler(batch as Delivery<never>[], context);
    return this.#consume(queue, consume, limits.concurrency, (attempt, gate) => {
      const batches = new Batches(limits, arrivals, (batch) => new Promise((done) => attempt(batch, all, gate?.enter(done) ?? done)), gate);
      batches.isDraining = (): boolean => this.#handlers[0]?.testLink?.isDraining() === true;
      this.#stop.signal.addEventListener("abort", () => batches.giveBack());
      return (message, done) => {
        if (decodes(message)) {
          void batches.add(message).then(done);
        } else {
          // Its neighbours have nothing to do with it.
          attempt([message], () => {}, done);
        }
      };
    });
  }

  /** Answers the calls of a queue with what the handler returns; see `Service.serve`. */
  serve<I extends DescMessage = never, O extends DescMessage = never, T extends StrictTypes = never, V extends Replying<Input<T["result"]>, T["result"]> = never>(
    this: CheckResult<V, T>,
    service: Service<I, O> | StrictService<T>,
    handler: (
      request: [T] extends [never] ? MessageShape<I> : T["body"],
      context: CallContext,
    ) => [T] extends [never] ? Replying<MessageInput<O>, MessageShape<O>> : LinkedReturn<V, T["result"]>,
    options?: ServeOptions,
  ): this;
  serve<I extends DescMessage, O extends DescMessage>(
    service: Service<I, O>,
    handler: Parameters<Service<I, O>["serve"]>[0],
    options?: ServeOptions,
  ): this {
    this.#parts.push(() => {
      const responder = service.serve((request, context) => this.#run(service.contract.queue, () => handler(request, context)), options);
      return { ready: responder.ready, work: () => responder.closed, stop: () => responder.finish() };
    });
    return this;
  }

  /** @internal Whether `run` has been called. */
  get hasStarted(): boolean {
    return this.#open.length > 0;
  }

  /**
   * Works until it is told to stop, by a signal, by `stop`, or by `close` of the client. Rejects with what ended it earlier, such as a queue that
   * was deleted, and when a handler has not returned within `graceMs` of the client.
   */
  async run(): Promise<void> {
    if (this.#parts.length === 0) {
      throw new TypeError("the worker has nothing to do; give it a handler by `handle`");
    }
    if (!this.#stop.signal.aborted) {
      this.#client.workers.add(this);
    }
    const forgetSignals = closeOnSignals({ close: () => this.stop(), closeShared: () => this.#client.close() });
    const { ended } = this.#client;
    // A client that closes has waited for the handlers as long as it does.
    const forgetClient = onAbort(ended, () => ended.reason instanceof ClosedError && this.#giveUp());
    try {
      await Promise.race([this.#work(), new Promise((_, reject) => onAbort(this.#late.signal, () => reject(this.#late.signal.reason)))]);
    } catch (error) {
      this.#readyDone?.reject(error);
      // A worker may be told to stop before it has begun.
      if (!(error instanceof ClosedError)) {
        throw error;
      }
    } finally {
      await this.stop().catch(() => {});
      forgetSignals();
      forgetClient();
    }
    await this.stop();
  }

  /**
   * Takes nothing more, waits for what runs (`graceMs` of the client), and has that confirmed. The client stays open. From now on it keeps the
   * process alive only while it has work.
   */
  stop(): Promise<void> {
    this.#stopped ??= optional(this.#finish());
    this.#stop.abort();
    return this.#stopped;
  }

  async #work(): Promise<void> {
    if (this.#stop.signal.aborted) {
      throw new ClosedError();
    }
    let begin = (): void => {};
    const begun = new Promise<void>((resolve) => (begin = resolve));
    try {
      this.#client.asWorker(() => {
        for (const open of this.#parts) {
          const part = open();
          this.#open.push({ part, working: optional(begun.then(() => part.work())) });
        }
      });
      await Promise.all(this.#open.map(({ part }) => part.ready));
    } catch (error) {
      // No handler begins unless all queues are open.
      void this.stop();
      throw error;
    } finally {
      begin();
    }
    this.#readyDone?.resolve();
    await Promise.all(this.#open.map(({ working }) => working));
  }

  async #finish(): Promise<void> {
    const ends = this.#open.flatMap(({ part, working }) => [part.stop(), working]);
    await new Promise<void>((resolve) => {
      const over = (): void => {
        clearTimeout(timer);
        resolve();
      };
      const timer = setTimeout(() => {
        this.#giveUp();
        this.#handlers.forEach((handlers) => handlers.cancelAll(CONSUMER_ENDED));
        over();
      }, Math.min(this.#client.graceMs, TIMER_MS_MAX));
      void Promise.allSettled(ends).then(over);
      if (this.#late.signal.aborted) {
        over();
      }
      onAbort(this.#late.signal, over);
    });
    const { workers } = this.#client;
    await this.#client.workerStopped(workers.delete(this) && workers.size === 0);
  }

  /** The grace period is over. `run` fails if handlers still run. */
  #giveUp(): void {
    const queues = [...new Set([...this.#handlers.filter(({ isBusy, isConfirming }) => isBusy || isConfirming), ...this.#running].map(({ queue }) => queue))];
    if (queues.length > 0) {
      const text = `the worker has stopped, and these queues have handlers that did not return in time: ${queues.join(", ")}`;
      this.#late.abort(new UnavailableError("timeout", text, { number: 2003 }));
    }
  }

  /** Calls a handler, and knows meanwhile that it runs. */
  async #run<T>(queue: string, handler: () => T | Promise<T>): Promise<T> {
    const one = { queue };
    this.#running.add(one);
    try {
      return await handler();
    } finally {
      this.#running.delete(one);
    }
  }

  #consume(
    queue: Queue<DescMessage> | string,
    { limit = this.#limit, weight, onDeadLetter, ...given }: HandleOptions & OnDeadLetter<unknown>,
    batches: number | undefined,
    handling: (attempt: Attempting, gate: Gate | undefined) => (message: Delivery<unknown>, done: () => void) => void,
  ): this {
    checkLimit(given);
    weight = validWeight(weight, this.#client.logger);
    const ignored = ignoredOption(limit, batches ?? given.concurrency ?? 0, weight ?? 0);
    const options: ConsumeOptions = given;
    let gate: Gate | undefined;
    if (limit !== undefined) {
      options.shared = { ...options.shared, sharedLimitId: limit.id, sharedLimit: batches === undefined ? limit.size : 0, weight: weight ?? 0 };
      // A batch takes its slot when it is complete, so its messages do not pass the gate one by one.
      if (batches === undefined) {
        options.concurrency = Math.min(atOnce("concurrency", given.concurrency) || limit.size, limit.size);
        gate = options.gate = new Gate(limit, weight ?? 1, options.concurrency);
      } else {
        gate = new Gate(limit, weight ?? 1, batches);
      }
    }
    this.#parts.push(() => {
      const subscription: Subscription<unknown> = typeof queue === "string" ? this.#client.consume(queue, options) : queue.consume(options);
      if (ignored !== undefined) {
        warnNow(this.#client.logger, "a handler's option is ignored", { queue: subscription.queue, why: ignored });
      }
      const handlers = subscription.handlers(batches);
      handlers.gate = gate;
      if (limit !== undefined) {
        limit.waits.queues.add(subscription.queue);
        handlers.slots = limit.waits;
      }
      this.#handlers.push(handlers);
      return {
        ready: subscription.ready,
        stop: () => void subscription.drain(),
        work: async () => {
          const { group } = await subscription.ready;
          const attempt: Attempting = (messages, handler, done) =>
            void handlers.run(messages, (held, run) => this.#call(handlers, group, held, run, handler), done);
          await subscription.feed(handlers, handling(attempt, gate)).finally(() => gate?.cancel());
        },
      };
    });
    if (onDeadLetter !== undefined) {
      this.#consumeDeadLetters(queue, deadLetterOptions(options), onDeadLetter);
    }
    return this;
  }

  /** Hooks do not wrap these calls, because they would count each as another attempt of the job. */
  #consumeDeadLetters(queue: Queue<DescMessage> | string, options: ConsumeOptions, handler: Required<OnDeadLetter<unknown>>["onDeadLetter"]): void {
    if (typeof handler !== "function") {
      throw new TypeError("`onDeadLetter` must be a function");
    }
    this.#parts.push(() => {
      const subscription: Subscription<unknown> = typeof queue === "string" ? this.#client.consume(queue, options) : queue.consume(options);
      const handlers = subscription.handlers();
      handlers.slots.queues.clear();
      handlers.failureEvent = `dead letter handler ${handler.name || "onDeadLetter"} failed, and is retried until it returns`;
      this.#handlers.push(handlers);
      return {
        ready: subscription.ready,
        stop: () => void subscription.drain(),
        work: async () => {
          const { group } = await subscription.ready;
          await subscription.feed(handlers, (report, done) => {
            const call = (_: Messages, run: Run): Returned => {
              const letter = decodedLetter(report);
              return letter && handler(letter, new Context(group, this.#stop.signal, run));
            };
            void handlers.run([report], call, done);
          });
        },
      };
    });
  }

  /** Calls a handler with the hooks around it. */
  #call(handlers: Handlers, group: string, messages: Messages, run: Run, handler: Handling): Promise<void> {
    const { hooks } = this.#client;
    return handleWith(hooks, { queue: handlers.queue, group, messages }, async () => {
      // Decoded here, so that hooks hear of what is no message.
      messages.forEach((message) => message.body);
      checkReturned(await handler(messages, new Context(group, this.#stop.signal, run)));
      // Hooks must see a failed publish too, so with hooks the slot stays taken meanwhile.
      if (run.outbox.isPending && hooks.some(({ wrapsHandlers }) => wrapsHandlers)) {
        await handlers.published(run);
      }
      if (run.isCancelled) {
        // Hooks hear that the attempt has failed, though the handler has returned.
        throw run.signal.reason;
      }
    });
  }
}

// One signature serves ordinary queues, strict queues and queue names, because overloads would bury a compile error under a list of all
// signatures. The type parameters of the other two kinds stay `never`.
type Body<D extends DescMessage, T extends StrictTypes, Name> = [T] extends [never] ? MessageShape<D> | Bytes<Name> : T["body"];
/** With `Name & string`, nothing would be inferred from an argument of type `string`. */
type QueueName<Name> = Name & Pick<string, "charAt">;
type Bytes<Name> = Name extends string ? Uint8Array : never;
type OptionsFor<T extends StrictTypes, Options> = [T] extends [never] ? Options : InGroup<Options, T["group"]>;

type Messages = readonly Delivery<unknown>[];
type Handling = (messages: Messages, context: HandlerContext) => Returned;
type Attempting = (messages: Messages, handler: Handling, done: () => void) => void;

function decodes(message: Delivery<unknown>): boolean {
  try {
    return message.body !== undefined;
  } catch {
    return false;
  }
}
