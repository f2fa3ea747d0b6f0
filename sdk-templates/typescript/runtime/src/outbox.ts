// The publishes that one call of a handler has begun. Its messages are acknowledged only after them. If one fails and the program has not
// awaited it, or lets it end as an unhandled rejection, the attempt fails.
//
// An AsyncLocalStorage says which call publishes. Browsers have none, so there a publish counts for all calls that run.

import { Link } from "./chain.js";
import type { SlotWaits } from "./deadlock.js";
import { type Storage, newStorage } from "./scope.js";
import { defer } from "./turns.js";
import { observeRejection } from "./unhandled.js";

let storage: Storage<Outbox> | undefined;
/** The calls that run without the storage, and the one that has not reached its first `await`. */
const untraced = new Link<Outbox>();
let calling: Outbox | undefined;

/** A promise that knows whether the program has asked for its result. */
class Watched<T> extends Promise<T> {
  isHeard = false;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<A = T, B = never>(
    resolved?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isHeard = true;
    return super.then(resolved, rejected);
  }

  /** Prevents an unhandled rejection without counting as heard. */
  silence(): void {
    void super.then(undefined, () => {});
  }
}

interface Publish {
  readonly given: Watched<unknown>;
  /** Resolves with the error, if there is one. */
  readonly outcome: Promise<{ error: unknown } | undefined>;
  /** The program has passed its error on, and nothing has caught it. */
  isUnhandled: boolean;
  /** Marks a failed submit as reported, so that `close` does not fail with the same error. */
  readonly markReported: (() => void) | undefined;
}

/** The publishes of one call that have not succeeded yet. */
export class Outbox {
  /** The slots of which the call holds one. */
  slots: SlotWaits | undefined;
  #publishes: Set<Publish> | undefined;
  #link: Link<Outbox> | undefined;
  #isOpen = true;

  /** Whether the call has published. */
  get isUsed(): boolean {
    return this.#publishes !== undefined;
  }

  /** Whether `sent` has anything to do. */
  get isPending(): boolean {
    return Boolean(this.#publishes?.size);
  }

  /** Calls the handler. */
  run<T>(handler: () => T): T {
    storage ??= newStorage();
    if (storage !== undefined) {
      return storage.run(this, handler);
    }
    this.#link = untraced.add(this);
    calling = this;
    try {
      return handler();
    } finally {
      calling = undefined;
    }
  }

  /** The handler has returned. Waits for its publishes, and throws the error of one that the program has not heard of. */
  async sent(): Promise<void> {
    // A background task may publish forever, so later publishes do not delay the ack.
    this.close();
    let unheard: { error: unknown } | undefined;
    for (const publish of this.#publishes ?? []) {
      const failure = await publish.outcome;
      this.#publishes?.delete(publish);
      if (failure !== undefined && (publish.isUnhandled || !publish.given.isHeard)) {
        publish.markReported?.();
        unheard ??= failure;
      }
      // Whoever awaits it may end the process before the ack.
      await new Promise<void>(defer);
    }
    if (unheard !== undefined) {
      throw new Error("the handler did not await a publish, and it failed", { cause: unheard.error });
    }
  }

  /** Stops tracking new publishes. */
  close(): void {
    this.#isOpen = false;
    this.#link?.remove();
  }

  /** The running call that this code belongs to. Without the storage, it is the only call that has published, if there is one. */
  static current(): Outbox | undefined {
    const own = calling ?? storage?.getStore();
    if (own !== undefined) {
      return own.#isOpen ? own : undefined;
    }
    const [first, second] = untraced.values().filter(({ isUsed }) => isUsed);
    return second === undefined ? first : undefined;
  }

  /** Gives what the program gets in place of a publish that begins now; `undefined` outside of handlers. */
  static watcher(): (<T>(promise: Promise<T>, markReported?: () => void) => Promise<T>) | undefined {
    const own = calling ?? storage?.getStore();
    if (own === undefined ? untraced.isAlone : !own.#isOpen) {
      return undefined;
    }
    const owners = own === undefined ? untraced.values() : [own];
    return <T>(promise: Promise<T>, markReported?: () => void): Promise<T> => {
      const given = new Watched<T>((resolve, reject) => void promise.then(resolve, reject));
      const succeeded = (): undefined => void owners.forEach((owner) => owner.#publishes?.delete(publish));
      const failed = async (error: unknown): Promise<{ error: unknown }> => {
        given.silence();
        await observeRejection(error, () => {
          // The publishes of several calls can fail with the same error.
          publish.isUnhandled ||= own === undefined || (storage?.getStore() ?? own) === own;
        });
        return { error };
      };
      const publish: Publish = { given, outcome: promise.then(succeeded, failed), isUnhandled: false, markReported };
      owners.forEach((owner) => (owner.#publishes ??= new Set()).add(publish));
      return given;
    };
  }
}

/** Begins a publish, for which the handler that runs will wait. What `begin` throws rejects the promise. */
export function watched<T>(begin: () => Promise<T>): Promise<T> {
  const watch = Outbox.watcher();
  let promise: Promise<T>;
  try {
    promise = begin();
  } catch (error) {
    promise = Promise.reject(error);
  }
  return watch?.(promise) ?? promise;
}
