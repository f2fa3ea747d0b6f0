// A worker: handlers for queues, run until the program is told to stop. Owns when things begin and end. Messages come by `subscription`,
// batches are collected in `batches`, and `handlers` settles them.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { onAbort } from "./abort.js";
import { type BatchLimits, Batches } from "./batches.js";
import type { Client } from "./client.js";
import type { Delivery } from "./delivery.js";
import { atOnce } from "./encode.js";
import { ClosedError, RefusedError, UnavailableError } from "./errors.js";
import { type Cancellation, type Handlers, type Run, checkLimit } from "./handlers.js";
import { handleWith } from "./hooks.js";
import type { Queue } from "./queue.js";
import type { ServeOptions } from "./responder.js";
import type { Service } from "./service.js";
import { closeOnSignals } from "./signals.js";
import type { ConsumeOptions, Subscription } from "./subscription.js";

export { RejectError, RetryError } from "./handlers.js";

/** How a worker consumes a queue. */
export type HandleOptions = Omit<ConsumeOptions, "signal" | "tail">;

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
}

/**
 * Handlers for queues, on one connection. `run` ends at SIGTERM or Ctrl-C: the worker takes nothing more, gives back what waits, finishes what
 * runs, and has all of it confirmed.
 *
 * A message is acknowledged when its handler returns. When it throws, the message comes again after the queue's `retry_backoff`, until
 * `max_deliveries`; a RetryError says when, a RejectError that there is no point. What is no message of the contract is rejected.
 */
export class Worker {
  /** Resolves when every queue is open: the place for a readiness probe. */
  readonly ready: Promise<void>;
  readonly #client: Client;
  readonly #stop = new AbortController();
  readonly #parts: (() => Part)[] = [];
  readonly #handlers: Handlers[] = [];
  /** The handlers of calls that run, by the queues that they work for. */
  readonly #running = new Set<{ readonly queue: string }>();
  #readyDone: { resolve(): void; reject(error: unknown): void } | undefined;

  /** For the queues of a generated client, or of an untyped one: `{ client }`. */
  constructor(queues: { readonly client: Client }) {
    this.#client = queues.client;
    this.ready = new Promise((resolve, reject) => {
      this.#readyDone = { resolve, reject };
    });
    this.ready.catch(() => {});
  }

  /** Handles the messages of a queue one by one, `concurrency` (1) at once. A queue without a contract is given by its name. */
  handle<D extends DescMessage>(
    queue: Queue<D>,
    handler: (message: Delivery<MessageShape<D>>, context: HandlerContext) => void | Promise<void>,
    options?: HandleOptions,
  ): this;
  handle(queue: string, handler: (message: Delivery<Uint8Array>, context: HandlerContext) => void | Promise<void>, options?: HandleOptions): this;
  handle(
    queue: Queue<DescMessage> | string,
    handler: (message: Delivery<never>, context: HandlerContext) => void | Promise<void>,
    options: HandleOptions = {},
  ): this {
    const one: Handling = (messages, context) => handler(messages[0] as Delivery<never>, context);
    return this.#consume(queue, options, undefined, (attempt) => (message, done) => attempt([message], one, done));
  }

  /**
   * Handles the messages of a queue in batches: `messages` (100) of them, or fewer when the first one has waited for `waitMs` (1 s). What the handler
   * throws goes for all that it has not settled itself.
   */
  handleBatch<D extends DescMessage>(
    queue: Queue<D>,
    handler: (messages: readonly Delivery<MessageShape<D>>[], context: HandlerContext) => void | Promise<void>,
    options?: BatchOptions,
  ): this;
  handleBatch(
    queue: string,
    handler: (messages: readonly Delivery<Uint8Array>[], context: HandlerContext) => void | Promise<void>,
    options?: BatchOptions,
  ): this;
  handleBatch(
    queue: Queue<DescMessage> | string,
    handler: (messages: readonly Delivery<never>[], context: HandlerContext) => void | Promise<void>,
    { messages = 100, waitMs = 1_000, concurrency = 1, ...options }: BatchOptions = {},
  ): this {
    const limits = { messages: atOnce("messages", messages) || 1, waitMs, concurrency: atOnce("concurrency", concurrency) || 1 };
    if (!(waitMs >= 0)) {
      throw new RefusedError("invalid-argument", `waitMs is ${waitMs}, not a time from 0`, { number: 1001 });
    }
    const together = limits.messages * limits.concurrency;
    // While a batch is worked on, the next one gathers here.
    const consume = { prefetch: atOnce("prefetch", together * 2), ...options, concurrency: together };
    const all: Handling = (batch, context) => handler(batch as Delivery<never>[], context);
    return this.#consume(queue, consume, limits.concurrency, (attempt) => {
      const batches = new Batches<Delivery<unknown>>(limits, (batch) => new Promise((done) => attempt(batch, all, done)));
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
  serve<I extends DescMessage, O extends DescMessage>(
    service: Service<I, O>,
    handler: Parameters<Service<I, O>["serve"]>[0],
    options?: ServeOptions,
  ): this {
    this.#parts.push(() => {
      const responder = service.serve((request, context) => this.#run(service.contract.queue, () => handler(request, context)), options);
      return { ready: responder.ready, work: () => responder.closed };
    });
    return this;
  }

  /**
   * Works until it is told to stop, by a signal or by `stop`, and closes the client. Rejects with what ended it earlier, such as a queue that was
   * deleted, and when a handler has not returned within `graceMs` of the client.
   */
  async run(): Promise<void> {
    if (this.#parts.length === 0) {
      throw new TypeError("the worker has nothing to do; give it a handler by `handle`");
    }
    const forget = closeOnSignals({ close: () => this.stop() });
    try {
      const parts = this.#parts.map((open) => open());
      await Promise.all(parts.map(({ ready }) => ready));
      this.#readyDone?.resolve();
      await Promise.race([Promise.all(parts.map((part) => part.work())), this.#outlasted()]);
    } catch (error) {
      this.#readyDone?.reject(error);
      // A worker may be told to stop before it has begun.
      if (!(error instanceof ClosedError)) {
        await this.stop().catch(() => {});
        throw error;
      }
    } finally {
      forget();
    }
    await this.stop();
  }

  /** Takes nothing more, waits for what runs (`graceMs` of the client), and closes the client. */
  stop(): Promise<void> {
    this.#stop.abort();
    return this.#client.close();
  }

  /** Rejects when the client has closed while handlers run: it has waited for them as long as it does. */
  #outlasted(): Promise<never> {
    const { ended } = this.#client;
    return new Promise((_, reject) => {
      onAbort(ended, () => {
        const queues = [...new Set([...this.#handlers.filter(({ isBusy }) => isBusy), ...this.#running].map(({ queue }) => queue))];
        if (queues.length > 0 && ended.reason instanceof ClosedError) {
          const text = `the client has closed, and these queues have handlers that did not return in time: ${queues.join(", ")}`;
          reject(new UnavailableError("timeout", text, { number: 2003 }));
        }
      });
    });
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
    options: HandleOptions,
    batches: number | undefined,
    handling: (attempt: Attempting) => (message: Delivery<unknown>, done: () => void) => void,
  ): this {
    checkLimit(options);
    this.#parts.push(() => {
      const subscription: Subscription<unknown> = typeof queue === "string" ? this.#client.consume(queue, options) : queue.consume(options);
      if (typeof subscription.handlers !== "function") {
        throw new TypeError("the client is of an older output than this worker; generate both with the same version of qwer-q");
      }
      const handlers = subscription.handlers(batches);
      this.#handlers.push(handlers);
      return {
        ready: subscription.ready,
        work: async () => {
          const { group } = await subscription.ready;
          const attempt: Attempting = (messages, handler, done) =>
            void handlers.run(messages, (held, run) => this.#call(subscription.queue, group, held, run, handler), done);
          await subscription.feed(handlers, handling(attempt));
        },
      };
    });
    return this;
  }

  /** Calls a handler with the hooks around it. */
  #call(queue: string, group: string, messages: Messages, run: Run, handler: Handling): Promise<void> {
    return handleWith(this.#client.hooks, { queue, group, messages }, async () => {
      // Decoded here, so that hooks hear of what is no message.
      messages.forEach((message) => message.body);
      await handler(messages, new Context(group, this.#stop.signal, run));
      if (run.isCancelled) {
        // Hooks hear that the attempt has failed, though the handler has returned.
        throw run.signal.reason;
      }
    });
  }
}

type Messages = readonly Delivery<unknown>[];
type Handling = (messages: Messages, context: HandlerContext) => void | Promise<void>;
type Attempting = (messages: Messages, handler: Handling, done: () => void) => void;

function decodes(message: Delivery<unknown>): boolean {
  try {
    return message.body !== undefined;
  } catch {
    return false;
  }
}
