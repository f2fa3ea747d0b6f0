// The publishing side of a client: room in the window, keys for publishes that may go out twice, batches, and publishers that give up.
// What waits to be sent is in `publish_batch`, how it is written in `publish`.

import { onAbort } from "./abort.js";
import type { Connection } from "./connection.js";
import { AbortedError, BatchError, ClosedError, QwerqError, RefusedError, invalid } from "./errors.js";
import { reasonOf } from "./failure.js";
import { checkFlowOptions } from "./flow_control.js";
import { type Entry, Batcher } from "./publish_batch.js";
import { type Item, type Published, type PublishOptions, encodeItem, hasKey, itemSize } from "./publish.js";
import { Window } from "./publish_window.js";
import { background } from "./shutdown.js";
import { type Generation, Unanswered } from "./unanswered.js";

/** The longest idempotency key, in bytes. */
const KEY_BYTES_MAX = 1024;

/** What the place of a message can add to a key: `#` and the digits of a number. */
const PLACE_BYTES_MAX = 17;

/** The client logs a publish that has waited so long for a broker. */
const SLOW_MS = 5_000;

/** A message that was handed in; its result comes later. */
export interface Receipt {
  /** Resolves when the message is durable. A failure that nobody reads here fails the handler that submitted it, or else `close`. */
  readonly result: Promise<Published>;
}

/** Whether a message is resent to a single broker too. In a cluster, all are. */
export type Resend = "to-cluster" | "to-any-broker";

/** A message to publish in a batch. */
export interface OutMessage {
  readonly payload: Uint8Array;
  readonly options?: PublishOptions | undefined;
}

/** Publishes for one client. */
export class Publisher {
  /** What a cancel waits for. */
  readonly unanswered: Unanswered = new Unanswered((queue) => this.#batchers.delete(queue));
  readonly #connection: Connection;
  readonly #window: Window;
  /** By queue, then by contract: those of generated code are one object each. */
  readonly #batchers = new Map<string, WeakMap<Uint8Array, Batcher>>();
  /** One timer for all publishes. */
  #watch: ReturnType<typeof setTimeout> | undefined;

  constructor(connection: Connection, window: Window) {
    this.#connection = connection;
    this.#window = window;
    onAbort(connection.stop.signal, () => clearTimeout(this.#watch));
  }

  /** Hands one message in and resolves as soon as the window has room for it. */
  async submit(queue: string, payload: Uint8Array, options: PublishOptions, contract: Uint8Array, resend: Resend = "to-cluster"): Promise<Receipt> {
    const { signal } = options;
    if (signal?.aborted === true) {
      throw new AbortedError(false, signal.reason);
    }
    checkFlowOptions(options);
    const item = this.#encode(payload, options, resend);
    const cost = this.#window.cost(itemSize(item));
    const generation = this.unanswered.begin(queue);
    try {
      if (!this.#window.tryTake(1, cost)) {
        await this.#window.take(1, cost, signal);
      }
      this.#checkWanted(1, cost, signal);
    } catch (error) {
      this.#settle(item.retry);
      generation.end();
      throw error;
    }
    return this.#enter(this.#batcher(queue, contract), item, cost, signal, generation);
  }

  /** Publishes many, and throws a BatchError unless all went well. An error among the messages is its own result. */
  async publishAll(queue: string, messages: Iterable<OutMessage | QwerqError>, contract: Uint8Array): Promise<Published[]> {
    // Its later messages are handed in later, but the program has published them now.
    const generation = this.unanswered.begin(queue);
    const results = await this.#publishEach(queue, messages, contract).finally(() => generation.end());
    const published = results.filter((result): result is Published => !(result instanceof QwerqError));
    if (published.length < results.length) {
      throw new BatchError(results);
    }
    return published;
  }

  async #publishEach(queue: string, messages: Iterable<OutMessage | QwerqError>, contract: Uint8Array): Promise<(Published | QwerqError)[]> {
    const results: (QwerqError | Promise<Published | QwerqError>)[] = [];
    for (const message of messages) {
      if (message instanceof QwerqError) {
        results.push(message);
        continue;
      }
      try {
        const { result } = await this.submit(queue, message.payload, message.options ?? {}, contract);
        results.push(result.catch((error: QwerqError) => error));
      } catch (error) {
        if (results.length === 0 && error instanceof ClosedError) {
          throw error;
        }
        // Others may be under way, and the caller needs to know what became of them.
        results.push(refusalOf(error));
      }
    }
    return Promise.all(results);
  }

  /** Publishes all or none, in one frame. Throws the refusal of the first bad message. */
  async publishAtomic(queue: string, messages: Iterable<OutMessage | QwerqError>, contract: Uint8Array): Promise<Published[]> {
    const all = Array.from(messages, (message) => {
      if (message instanceof QwerqError) {
        throw message;
      }
      checkFlowOptions(message.options ?? {});
      return message;
    });
    const signal = all.find(({ options }) => options?.signal !== undefined)?.options?.signal;
    const items = all.map(({ payload, options }) => this.#encode(payload, options ?? {}));
    if (items.length === 0) {
      return [];
    }
    const places = Math.min(items.length, this.#window.messagesMax);
    const cost = this.#window.cost(items.reduce((sum, item) => sum + itemSize(item), 0));
    const generation = this.unanswered.begin(queue);
    try {
      await this.#window.take(places, cost, signal);
      this.#checkWanted(places, cost, signal);
    } catch (error) {
      items.forEach((item) => this.#settle(item.retry));
      generation.end();
      throw error;
    }
    const results = await new Promise<(Published | QwerqError)[]>((resolve, reject) => {
      const done: (Published | QwerqError)[] = [];
      let missing = items.length;
      const batcher = this.#batcher(queue, contract);
      const entries: Entry[] = items.map((item, at) =>
        entryOf(item, (result) => {
          this.#settle(item.retry);
          done[at] = result;
          missing -= 1;
          if (missing === 0) {
            forget();
            this.#window.give(places, cost);
            generation.end();
            resolve(done);
          }
        }),
      );
      const forget = giveUpOn(signal, batcher, entries, reject);
      batcher.pushAtomic(entries);
      this.#list(batcher);
    });
    const errors = results.filter((result) => result instanceof Error);
    const cause = errors.find((error) => error.code !== "atomic-refused") ?? errors[0];
    if (cause !== undefined) {
      throw cause;
    }
    return results.filter((result): result is Published => !(result instanceof Error));
  }

  #batcher(queue: string, contract: Uint8Array): Batcher {
    let batchers = this.#batchers.get(queue);
    if (batchers === undefined) {
      batchers = new WeakMap();
      this.#batchers.set(queue, batchers);
    }
    let batcher = batchers.get(contract);
    if (batcher === undefined) {
      batcher = new Batcher(queue, contract);
      batchers.set(contract, batcher);
    }
    return batcher;
  }

  #list(batcher: Batcher): void {
    if (!batcher.listed) {
      batcher.listed = true;
      this.#connection.work.batchers.push(batcher);
    }
    this.#connection.wake();
    this.#watch ??= background(() => this.#look(), SLOW_MS);
  }

  /** Says so while publishes wait and no broker answers. */
  #look(): void {
    const { session, work } = this.#connection;
    const since = this.#window.busySince;
    this.#watch = undefined;
    if (since === undefined) {
      return;
    }
    const leftMs = Math.max(since, session?.answeredAt ?? 0) + SLOW_MS - performance.now();
    if (leftMs <= 0) {
      work.log.warn("a publish has waited 5 s for a broker", { why: session === undefined ? "there is no connection" : "the broker does not answer" });
    }
    this.#watch = background(() => this.#look(), leftMs > 0 ? leftMs : SLOW_MS);
  }

  /**
   * Encodes a message, with a retry key if it may be resent and has no idempotency key. An awaited publish is resent only to a cluster: a single
   * broker may be down for long, so the caller gets an error at once, and can use its fallback.
   */
  #encode(payload: Uint8Array, options: PublishOptions, resend: Resend = "to-cluster"): Item {
    const { agreed, work } = this.#connection;
    const isResent = agreed?.cluster || resend === "to-any-broker";
    return encodeItem(payload, options, isResent && !hasKey(options) ? work.retryKeys.take() : undefined);
  }

  /** The item with that number of the client's own will not be sent again. */
  #settle(retry: number | undefined): void {
    if (retry !== undefined) {
      this.#connection.work.retryKeys.settle(retry);
    }
  }

  #enter(batcher: Batcher, item: Item, cost: number, signal: AbortSignal | undefined, generation: Generation): Receipt {
    const result = new Promise<Published>((resolve, reject) => {
      const { retry } = item;
      const entry: Entry = entryOf(item, (result) => {
        forget?.();
        this.#window.give(1, cost);
        generation.end();
        this.#settle(retry);
        if (result instanceof Error) {
          reject(result);
        } else {
          resolve(result);
        }
      });
      const forget = signal === undefined ? undefined : giveUpOn(signal, batcher, [entry], reject);
      batcher.push(entry);
      this.#list(batcher);
    });
    return { result };
  }

  /** Room was taken. A client that is closed, and a publisher that gave up meanwhile, give it back. */
  #checkWanted(messages: number, cost: number, signal: AbortSignal | undefined): void {
    const why = this.#connection.closed ?? (signal?.aborted === true ? new AbortedError(false, signal.reason) : undefined);
    if (why !== undefined) {
      this.#window.give(messages, cost);
      throw why;
    }
  }
}

function entryOf(item: Item, done: (result: Published | QwerqError) => void): Entry {
  return { item, state: "waiting", maybeStored: false, unwanted: false, done };
}

/** When the signal is aborted: entries that wait do not go out any more, and `reject` says whether they did. Gives what forgets the signal. */
function giveUpOn(signal: AbortSignal | undefined, batcher: Batcher, entries: readonly Entry[], reject: (error: QwerqError) => void): () => void {
  const abort = (): void => {
    const [first] = entries;
    const isSent = first?.state === "sent";
    const error = new AbortedError(isSent || first?.maybeStored === true, signal?.reason);
    reject(error);
    if (isSent) {
      entries.forEach((entry) => {
        entry.unwanted = true;
      });
    } else {
      batcher.cancel(entries);
      entries.forEach((entry) => entry.done(error));
    }
  };
  return onAbort(signal, abort);
}

/** What a message is that cannot be written. */
export function refusalOf(error: unknown): QwerqError {
  return error instanceof QwerqError ? error : new RefusedError("invalid-argument", reasonOf(error), { number: 1001, cause: error });
}

/** Adds the position of an invalid message to its error, unless it is the only message of its batch. */
export function atIndex<E>(error: E, index: number, count: number): E | RefusedError {
  if (!(error instanceof RefusedError) || count === 1) {
    return error;
  }
  const facts = { number: error.number, details: { ...error.details, index: `${index}` }, cause: error.cause };
  return new RefusedError(error.code, `${error.message} (message ${index + 1} of ${count})`, facts);
}

/**
 * Options for the messages of a batch. One idempotency key for all would make each a duplicate of the first: that one keeps it, the others add
 * their place to it (`import-42#1`). When the options do not suit all messages, all are refused before the first one is sent.
 */
export function* withPlaces<T>(messages: Iterable<T>, options: PublishOptions): Generator<{ message: T; options: PublishOptions } | QwerqError> {
  const key = `${options.idempotencyKey ?? ""}`;
  const bytes = new TextEncoder().encode(key).length;
  const single = (["delayKey", "uniqueKey", "id"] as const).find((name) => options[name]);
  const counted = single !== undefined || bytes > KEY_BYTES_MAX - PLACE_BYTES_MAX ? [...messages] : undefined;
  const count = counted?.length ?? 0;
  try {
    checkFlowOptions(options);
    if (single !== undefined && count > 1) {
      throw invalid(`\`${single}\` identifies one message, so a batch cannot share it; set it for each message`);
    }
    const longest = bytes + (keyAt(key, count - 1).length - key.length);
    if (longest > KEY_BYTES_MAX) {
      throw invalid(`the idempotency key has ${longest} bytes with the last message's place, of ${KEY_BYTES_MAX}`);
    }
  } catch (error) {
    yield* Array.from(counted ?? messages, () => refusalOf(error));
    return;
  }
  let place = 0;
  for (const message of counted ?? messages) {
    yield { message, options: key === "" ? options : { ...options, idempotencyKey: keyAt(key, place) } };
    place += 1;
  }
}

function keyAt(key: string, place: number): string {
  return place <= 0 ? key : `${key}#${place}`;
}
