// What a program wants done around each publish and each call of a handler, such as spans and log lines. Clients without hooks do not load this
// file: `client` knows only its types. Handlers are called by `worker`.

import type { CallOptions, Handler, Replied } from "./client.js";
import type { Delivery } from "./delivery.js";
import { QwerqError } from "./errors.js";
import { HEADERS_MAX, HEADER_BYTES_MAX } from "./outbox_row.js";
import { type HeadersInit, type Published, type PublishOptions, wireHeaders } from "./publish.js";
import { type Publisher, refusalOf } from "./publisher.js";

/** A message that is about to be published. */
export interface Publishing {
  /** Where it goes. */
  readonly queue: string;
  /** What is added here goes with the message. A header that the message has already stays as it is. */
  readonly headers: Record<string, string>;
}

/** One call of a handler. */
export interface Attempt {
  /** Where the messages came from. */
  readonly queue: string;
  /** The consumer group; empty for a reader without one. */
  readonly group: string;
  /** One message, or all of a batch. */
  readonly messages: readonly Delivery<unknown>[];
}

/** Told what became of a message. */
type Done = (result: Published | QwerqError) => void;

/** What is done; each may be missing. */
export interface HookFunctions {
  /**
   * Called for each message before it is published. What it returns is called with the result. What it throws refuses the publish; what the returned
   * function throws is ignored, because the message may be stored.
   */
  publish?(publishing: Publishing): Done | void;
  /**
   * Called instead of a worker's handler; `next` calls that, and fails as it does. What this throws is what the worker is told: a hook can turn an
   * error into another one, or leave out a message that was seen before. `next` also rejects at a snooze, which `isSnooze` tells from a failure.
   */
  handle?(attempt: Attempt, next: () => Promise<void>): Promise<void>;
  /** Wraps an outgoing request/reply call. Add headers before calling `next`, and return its result. */
  aroundCall?<T>(request: Publishing, next: () => Promise<T>): Promise<T>;
  /** Wraps a responder's handler. Return the result of `next`, or throw to fail the call. */
  aroundServe?<T>(request: { readonly queue: string; readonly headers: ReadonlyMap<string, string> }, next: () => Promise<T>): Promise<T>;
}

/** Hooks for a client: `connect(address, { hooks: [new Hooks({ publish, handle })] })`. The first of several is the outermost. */
export class Hooks {
  readonly #functions: HookFunctions;

  constructor(functions: HookFunctions) {
    this.#functions = functions;
  }

  /** @internal Goes around all that the publisher does by now. */
  wrap(publisher: Publisher): Publisher {
    const { submit, publishAtomic } = publisher;
    publisher.submit = async (queue, payload, options, contract, resend) => {
      const begun = this.#publish(queue, options);
      const sent = submit.call(publisher, queue, payload, begun.options, contract, resend);
      begun.tell(sent.then(({ result }) => result));
      return sent;
    };
    publisher.publishAtomic = async (queue, messages, contract) => {
      const tells: ((result: Promise<Published>) => void)[] = [];
      const begun = Array.from(messages, (message) => {
        if (message instanceof QwerqError) {
          throw message;
        }
        const { options, tell } = this.#publish(queue, message.options);
        tells.push(tell);
        return { ...message, options };
      });
      const published = publishAtomic.call(publisher, queue, begun, contract);
      tells.forEach((tell, at) => tell(published.then((all) => all[at] as Published)));
      return published;
    };
    return publisher;
  }

  /** @internal Whether this has a `handle` function. */
  get wrapsHandlers(): boolean {
    return this.#functions.handle !== undefined;
  }

  /** @internal Calls the next hook, or the handler. */
  handle(attempt: Attempt, next: () => Promise<void>): Promise<void> {
    return this.#functions.handle === undefined ? next() : this.#functions.handle(attempt, next);
  }

  /** @internal Puts `aroundCall` around the function that sends a call. */
  wrapCall(queue: string, send: (options: CallOptions) => Promise<Replied>): (options: CallOptions) => Promise<Replied> {
    const around = this.#functions.aroundCall?.bind(this.#functions);
    if (around === undefined) {
      return send;
    }
    return async (options) => {
      const headers = {};
      return around({ queue, headers }, () => {
        const given = merged({}, options.headers);
        const all = merged(headers, given);
        // Tracing must not make a valid call fail.
        return send({ ...options, headers: headersFit(all) ? all : given });
      });
    };
  }

  /** @internal Puts `aroundServe` around a responder's handler. */
  wrapServe<T>(queue: string, handler: Handler<T>): Handler<T> {
    const around = this.#functions.aroundServe?.bind(this.#functions);
    if (around === undefined) {
      return handler;
    }
    return (request, context) => around({ queue, headers: context.headers }, async () => handler(request, context));
  }

  #publish(queue: string, options: PublishOptions = {}): { options: PublishOptions; tell: (result: Promise<Published>) => void } {
    const headers = {};
    const done = (this.#functions.publish?.({ queue, headers }) as Done | undefined) ?? ((): void => {});
    return {
      options: { ...options, headers: merged(headers, options.headers) },
      tell(result) {
        result.then(done, (error: unknown) => done(refusalOf(error))).catch(() => {});
      },
    };
  }
}

/** Combines a hook's headers with the sender's, which take precedence. */
function merged(added: Record<string, string>, given: HeadersInit | undefined): Record<string, string> {
  return { ...added, ...Object.fromEntries(wireHeaders(given).map(({ name, value }) => [name, value])) };
}

/** Returns whether the headers are within the broker's limits on their count and size. */
function headersFit(headers: Record<string, string>): boolean {
  const pairs = Object.entries(headers);
  const bytes = new TextEncoder().encode(pairs.flat().join(""));
  return pairs.length <= HEADERS_MAX && bytes.length <= HEADER_BYTES_MAX;
}

/** Calls a handler with the hooks around it. */
export function handleWith(hooks: readonly Hooks[], attempt: Attempt, handler: () => Promise<void>): Promise<void> {
  return hooks.reduceRight<() => Promise<void>>((next, hook) => async () => hook.handle(attempt, next), handler)();
}
