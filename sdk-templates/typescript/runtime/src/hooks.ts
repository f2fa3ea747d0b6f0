// What a program wants done around each publish and each call of a handler, such as spans and log lines. Clients without hooks do not load this
// file: `client` knows only its types. Handlers are called by `worker`.

import type { Delivery } from "./delivery.js";
import { QwerqError } from "./errors.js";
import { type Published, type PublishOptions, wireHeaders } from "./publish.js";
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

/** What is done; either may be missing. */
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
    publisher.submit = async (queue, payload, options, contract, failed) => {
      const begun = this.#publish(queue, options);
      const sent = submit.call(publisher, queue, payload, begun.options, contract, failed);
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

  /** @internal Calls the next hook, or the handler. */
  handle(attempt: Attempt, next: () => Promise<void>): Promise<void> {
    return this.#functions.handle === undefined ? next() : this.#functions.handle(attempt, next);
  }

  #publish(queue: string, options: PublishOptions = {}): { options: PublishOptions; tell: (result: Promise<Published>) => void } {
    const headers = {};
    const done = (this.#functions.publish?.({ queue, headers }) as Done | undefined) ?? ((): void => {});
    const given = Object.fromEntries(wireHeaders(options.headers).map(({ name, value }) => [name, value]));
    return {
      options: { ...options, headers: { ...headers, ...given } },
      tell(result) {
        result.then(done, (error: unknown) => done(refusalOf(error))).catch(() => {});
      },
    };
  }
}

/** Calls a handler with the hooks around it. */
export function handleWith(hooks: readonly Hooks[], attempt: Attempt, handler: () => Promise<void>): Promise<void> {
  return hooks.reduceRight<() => Promise<void>>((next, hook) => async () => hook.handle(attempt, next), handler)();
}
