// Consuming a queue: options, and the subscription that yields deliveries. It survives reconnects.

import type { Arrival } from "./delivery_decoder.js";
import { type Decode, Delivery, optional } from "./delivery.js";
import type { Connection } from "./connection.js";
import { atOnce, checkOptionNames, encodeExactly, millis, wholeNumber } from "./encode.js";
import { ClosedError, type QwerqError, RefusedError, invalid } from "./errors.js";
import { type Cancellation, type HandlerLimit, Handlers, type Returned, checkLimit } from "./handlers.js";
import { type Leases, type Lease, leaveLoop } from "./lease.js";
import { microtask } from "./real_timers.js";
import { Replay } from "./replay.js";
import type { Fingerprint, Receiver } from "./request.js";
import type { Gate } from "./shared_limit.js";
import { Loop } from "./shutdown.js";
import { logDelivery, resumePosition } from "./stream_position.js";
import { type Millis, type Time, toEpochMillis } from "./time.js";
import { type ConsumeAck, ConsumeSchema, type StartAt as WireStartAt } from "./wire_pb.js";

/** `ROLE_TAIL`: follows the tail without a group and without leases. */
export const TAIL = 2;

/** `ROLE_DEAD_LETTERS`: receives the dead letters of the queue and group. */
export const DEAD_LETTERS = 3;

/** What the broker takes for a prefetch of 0, and for 0 bytes. */
const PREFETCH_DEFAULT = 32;
const PREFETCH_BYTES_DEFAULT = 16 * 1024 * 1024;

/**
 * So many messages wait for the settlements before them to be written, at the start of a subscription and from a redelivered message on. One of
 * them may be what ended the program the last time. The handlers of a shared limit count their first messages together.
 */
const SUSPECTS = 32;

/** Where a new group, or a reader without one, begins: at the oldest message, at the next one, at an offset, or at a time. */
export type StartAt = "beginning" | "end" | { readonly offset: bigint | number } | { readonly time: Time };

/** How to consume. */
export interface ConsumeOptions extends HandlerLimit {
  /** The consumer group. Absent: `default` on a queue. On a stream, a loop reads without a group, and a handler needs `startAt` or `broadcast`. */
  group?: string;
  /** Gives every process each new event of a stream. There is no group, so failed events are dropped, and so are those between two runs. */
  broadcast?: boolean;
  /** Unsettled messages at most. Default: 32, or `concurrency` if that is more. */
  prefetch?: number;
  /** Unsettled payload bytes at most. Default: 16 MiB. */
  prefetchBytes?: number;
  /**
   * Messages worked on at once; only the oldest so many count an attempt when the connection is lost. `Infinity`: as many as come. Default: 1.
   */
  concurrency?: number;
  /** How long a lease lasts between renewals. Default: as the queue says. */
  visibilityTimeoutMs?: Millis;
  /** Where a new group, or a reader without one, begins. */
  startAt?: StartAt;
  /** Follow the tail without a group and without leases. */
  tail?: boolean;
  /**
   * The fields that the program reads, by paths such as `total_cents` or `lines.article`, each with all that is below it. Typed messages
   * have no others. The broker tells who reads what a new version of the contract changes. Default: everything.
   */
  reads?: readonly string[];
  /** Ends the subscription as `drain` does. */
  signal?: AbortSignal;
  /** @internal Whether the subscription's handler returns results. */
  returnsResults?: boolean;
  /** @internal The fields of CONSUME that describe a shared limit or batches. */
  shared?: { sharedLimitId?: number; sharedLimit?: number; weight?: number; batchSize?: number; keyRuns?: boolean } | undefined;
  /** @internal Receives the messages of each frame before they are buffered. */
  delivered?: (messages: readonly Arrival[]) => void;
  /** @internal A message is taken only when this has reserved a slot for it. */
  gate?: Gate | undefined;
  /** @internal It receives the queue's dead letters instead of its messages. */
  isDeadLetterHandler?: boolean;
}

const OPTION_NAMES: Record<keyof ConsumeOptions, true> = {
  group: true, broadcast: true, prefetch: true, prefetchBytes: true, concurrency: true, timeoutMs: true, visibilityTimeoutMs: true, startAt: true,
  tail: true, reads: true, signal: true, returnsResults: true, shared: true, delivered: true, gate: true, isDeadLetterHandler: true,
};

/** What the broker has agreed to. */
export interface Opened {
  /** The group that the subscription is in; empty for a reader without one. */
  readonly group: string;
  /** The group was there before, so `startAt` was ignored. */
  readonly groupExisted: boolean;
  /** How long a lease lasts. */
  readonly visibilityTimeoutMs: number;
}

/** Who takes a message: handlers, or whoever calls `next`. */
type By = Handlers | "program";

interface Taker<T> {
  readonly by: By;
  resolve(result: IteratorResult<Delivery<T>, undefined>): void;
  reject(error: unknown): void;
}

/**
 * An open subscription: `for await (const message of subscription)`. It is opened again after every reconnect; deliveries of the lost
 * connection that nobody has taken yet go back to the broker. Leaving the loop ends it as `drain` does.
 */
export class Subscription<T> implements AsyncIterableIterator<Delivery<T>>, AsyncDisposable {
  /** The queue that it consumes. */
  readonly queue: string;
  /** Resolves when the broker has agreed for the first time. */
  readonly ready: Promise<Opened>;
  readonly #connection: Connection;
  readonly #number: number;
  readonly #worker: number;
  readonly #options: ConsumeOptions;
  readonly #contract: Fingerprint;
  readonly #decode: Decode<T>;
  /** Listens to the signal no longer. */
  #forget: () => void = () => {};
  /** Wakes `feed`. */
  #changed: () => void = () => {};
  /** What nobody has taken begins at `#next`. */
  #items: (Delivery<T> | undefined)[] = [];
  #next = 0;
  #suspects = 0;
  #started = 0;
  #waitsForTurn = false;
  /** Handlers take its messages, and nobody has chosen a prefetch. */
  #isAdaptive = false;
  #handlers: Handlers | undefined;
  #takers: Taker<T>[] = [];
  #over = false;
  #error: QwerqError | undefined;
  // A reader without leases: it keeps its own position and asks for more as it goes.
  #leaseless = false;
  #position: StartAt | undefined;
  readonly #concurrency: number | undefined;
  #prefetch: number;
  #prefetchBytes: number;
  #taken = 0;
  #takenBytes = 0;
  /** What the program has taken by `next`, and the last of it. */
  readonly #loop: Loop;
  #inLoop: Lease | undefined;
  #readyDone: { resolve(opened: Opened): void; reject(error: unknown): void } | undefined;

  /** @internal */
  constructor(connection: Connection, number: number, queue: string, contract: Uint8Array, options: ConsumeOptions, decode: Decode<T>) {
    checkOptionNames("a consumer", options, OPTION_NAMES);
    checkLimit(options);
    if (options.broadcast && options.group) {
      throw invalid("a broadcast has no group; remove one of the two options");
    }
    this.queue = queue;
    this.#connection = connection;
    this.#number = number;
    this.#worker = connection.openingWorker;
    this.#options = options;
    this.#contract = contract;
    this.#decode = decode;
    this.#loop = new Loop(connection.work.running);
    this.#leaseless = options.tail === true;
    this.#concurrency = atOnce("concurrency", options.concurrency);
    // To get its share, a handler with a weight needs a message ready for each slot that is freed.
    const weight = options.shared?.weight ?? 0;
    const wanted = weight > 1 ? atOnce("prefetch", 2 * (this.#concurrency ?? 0) + weight) : (this.#concurrency ?? 0);
    this.#prefetch = atOnce("prefetch", options.prefetch) ?? Math.max(PREFETCH_DEFAULT, wanted);
    this.#prefetchBytes = wholeNumber("prefetchBytes", options.prefetchBytes ?? PREFETCH_BYTES_DEFAULT);
    // The frame is written later, where nobody could be told of a wrong option.
    this.#consume();
    this.ready = new Promise((resolve, reject) => {
      this.#readyDone = { resolve, reject };
    });
    // Whoever iterates gets the error there.
    this.ready.catch(() => {});
    this.#forget = connection.open(this.#receiver(), options.signal);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /**
   * The next delivery; done when the subscription has ended. Rejects once with what ended it, if it was an error. A client that closes waits
   * until it is settled.
   */
  next(): Promise<IteratorResult<Delivery<T>, undefined>> {
    if (this.#inLoop?.state !== "held") {
      // The loop has gone on without settling what it could not settle any more.
      this.#leaveMessage();
    }
    return this.#pull("program");
  }

  #pull(by: By): Promise<IteratorResult<Delivery<T>, undefined>> {
    const value = this.#takeNow(by);
    if (value !== undefined) {
      return Promise.resolve({ done: false, value });
    }
    if (this.#over) {
      const error = this.#error;
      this.#error = undefined;
      return error === undefined ? Promise.resolve({ done: true, value: undefined }) : Promise.reject(error);
    }
    this.#grantMore(this.#first() === undefined);
    return new Promise((resolve, reject) => {
      this.#takers.push({ by, resolve, reject });
      this.#serve(false);
    });
  }

  #takeNow(by: By): Delivery<T> | undefined {
    const first = this.#first();
    return first === undefined || this.#takers.length > 0 || this.#options.gate || this.#needsTurn(first) ? undefined : this.#take(first, by);
  }

  /** Gives those who wait what is here, each after the client's turn if one is needed. */
  #serve(hadTurn: boolean): void {
    for (let taker = this.#takers[0]; taker !== undefined && !this.#waitsForTurn; taker = this.#takers[0], hadTurn = false) {
      const first = this.#first();
      if (first === undefined) {
        this.#options.gate?.cancel();
        return;
      }
      if (this.#options.gate?.reserve(() => this.#serve(false)) === false) {
        return;
      }
      if (hadTurn || !this.#needsTurn(first)) {
        this.#takers.shift();
        taker.resolve({ done: false, value: this.#take(first, taker.by) });
      } else {
        this.#waitsForTurn = true;
        void this.#connection.turns.next().then(() => {
          this.#waitsForTurn = false;
          this.#serve(true);
        });
      }
    }
  }

  #needsTurn(message: Delivery<T>): boolean {
    const { turns, session } = this.#connection;
    const isStarting = (this.#options.gate?.started ?? this.#started) < SUSPECTS;
    return !this.#over && (turns.due || ((isStarting || this.#suspects > 0 || message.attempt > 1) && session?.leases.hasNotes === true));
  }

  /** Ends the loop: as `drain`. A client that closes waits for what the program has taken, but not for the message at which the loop ended. */
  async return(): Promise<IteratorResult<Delivery<T>, undefined>> {
    this.#leaveMessage();
    await this.drain();
    return { done: true, value: undefined };
  }

  /**
   * Works on `concurrency` messages at once, until the subscription ends. A message is acknowledged when the handler has returned and
   * nacked when it has thrown or reached `timeoutMs`; one that is no message of the contract is rejected. A handler that settles by itself is left
   * alone. Call it right after `consume`: then the prefetch adapts to the handler's speed, as that of a worker does.
   *
   * A handler whose second parameter has a default value, as in `bill(message, retries = 3)`, gets only the message.
   */
  forEach(handler: (message: Delivery<T>, cancellation: Cancellation) => Returned): Promise<void>;
  forEach(handler: (message: Delivery<T>) => Returned): Promise<void>;
  forEach(handler: (message: Delivery<T>, cancellation: Cancellation) => Returned): Promise<void> {
    const handlers = this.handlers();
    const plain = takesOnlyTheMessage(handler) ? (handler as (message: Delivery<T>) => unknown) : undefined;
    const one = (messages: readonly Delivery<T>[], run: Cancellation): unknown =>
      plain === undefined ? handler(messages[0] as Delivery<T>, run) : plain(messages[0] as Delivery<T>);
    return this.feed(handlers, (message, done) => void handlers.run([message], one, done));
  }

  /** @internal What calls a handler of this subscription, so many times at once. */
  handlers(concurrency: number = this.#concurrency || 1): Handlers {
    this.#isAdaptive = this.#options.prefetch === undefined;
    // A dead letter does not wait for a survivor among the jobs.
    const group = `${this.#options.group || "default"}${this.#options.isDeadLetterHandler ? ":dead-letters" : ""}`;
    this.#handlers = new Handlers(this.#connection, this.queue, group, concurrency, this.#options.timeoutMs);
    if (!this.#options.broadcast && !this.#options.tail) {
      this.#handlers.replay = new Replay(this.#connection.work.log, (error) => void optional(this.#leave(true, error)));
    }
    this.#endIfGroupless();
    return this.#handlers;
  }

  /** Without a group, a handler loses events, so the program must have asked for that. */
  #endIfGroupless(): void {
    const { broadcast, startAt, tail, isDeadLetterHandler } = this.#options;
    if (this.#leaseless && this.#handlers !== undefined && !(broadcast || startAt || tail || isDeadLetterHandler)) {
      const text = `queue ${this.queue} is a stream, so its handler needs a \`group\` to get retries, \`startAt\` to replay, or \`broadcast: true\` to get only new events`;
      void optional(this.#leave(false, new RefusedError("group-required", text, { number: 1006 })));
    }
  }

  /** @internal Hands `concurrency` messages at once to `work`, which has the handlers settle them and then calls `done`. */
  async feed(handlers: Handlers, work: (message: Delivery<T>, done: () => void) => void): Promise<void> {
    const { running } = this.#connection.work;
    const most = this.#concurrency || 1;
    let busy = 0;
    const change = (): Promise<void> => new Promise((resolve) => (this.#changed = handlers.changed = resolve));
    const done = (): void => {
      busy -= 1;
      running.end();
      handlers.changed();
    };
    // The loop has no variable for the message, because that would keep it until the next one arrives.
    const start = (message: Delivery<T> | undefined): boolean => {
      if (message !== undefined) {
        busy += 1;
        work(message, done);
      }
      return message !== undefined;
    };
    const startNow = (): boolean => start(this.#takeNow(handlers));
    for (;;) {
      if (!startNow() && !(await this.#pull(handlers).then(({ value }) => start(value)))) {
        this.#options.gate?.cancel();
        break;
      }
      while (busy >= most || (handlers.isPaused && !this.#over)) {
        if (handlers.isPaused) {
          this.#options.gate?.cancel();
        }
        await change();
      }
    }
    while (busy > 0 || handlers.isConfirming) {
      await change();
    }
    // A handler may have failed while the subscription was ending.
    if (handlers.replay?.error !== undefined) {
      throw handlers.replay.error;
    }
  }

  /**
   * Ends the subscription and gives its messages back. One that was handed out and not settled costs an attempt, unless a handler of
   * `forEach` works on it: that one keeps it until it is done.
   */
  close(): Promise<void> {
    this.#loop.left();
    return optional(this.#leave(false));
  }

  /** Ends the subscription, but lets messages that were handed out keep their leases until they are settled. */
  drain(): Promise<void> {
    return optional(this.#leave(true));
  }

  /** Changes how much the subscription may hold; 0 messages pause it. */
  setPrefetch(messages: number, bytes: number = PREFETCH_BYTES_DEFAULT): void {
    this.#prefetch = atOnce("prefetch", messages);
    this.#prefetchBytes = wholeNumber("prefetchBytes", bytes);
    this.#connection.session?.receivers.credit(this.#number, this.#prefetch, bytes);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#leaveMessage();
    return this.drain();
  }

  #leaveMessage(): void {
    if (this.#inLoop !== undefined) {
      leaveLoop(this.#inLoop);
    }
  }

  #leave(keepLeases: boolean, error?: QwerqError): Promise<void> {
    if (this.#over) {
      return Promise.resolve();
    }
    const { session, work } = this.#connection;
    const receiver = work.receivers.get(this.#number);
    work.receivers.delete(this.#number);
    const unread = this.#items.slice(this.#next);
    this.#items = [];
    this.#end(error);
    if (receiver === undefined) {
      return Promise.resolve();
    }
    // First, so that nothing of what is given back comes again.
    const ended = session?.receivers.unsubscribe(receiver) ?? Promise.resolve();
    unread.forEach((delivery) => delivery?.release());
    if (!keepLeases) {
      work.leases.giveBack(this.#number);
    }
    return ended;
  }

  /** The oldest message whose lease has not ended. It moves ahead of those that wait for a survivor. */
  #first(): Delivery<T> | undefined {
    while (this.#items[this.#next]?.stale === true) {
      this.#shift();
    }
    const items = this.#items;
    for (let at = this.#next; at < items.length; at += 1) {
      const message = items[at] as Delivery<T>;
      if (!message.stale && !this.#handlers?.mustWait(message)) {
        if (at > this.#next) {
          items.copyWithin(this.#next + 1, this.#next, at)[this.#next] = message;
        }
        return message;
      }
    }
    return undefined;
  }

  /** A backlog never lets the list become empty, so a message leaves its place at once. */
  #shift(): void {
    this.#items[this.#next] = undefined;
    this.#next += 1;
    if (this.#next * 2 >= this.#items.length) {
      this.#items = this.#items.slice(this.#next);
      this.#next = 0;
    }
  }

  #take(waiting: Delivery<T>, by: By): Delivery<T> {
    const first = waiting.youngCopy();
    this.#shift();
    this.#started += 1;
    this.#suspects = first.attempt > 1 ? SUSPECTS : Math.max(0, this.#suspects - 1);
    if (by === "program") {
      this.#inLoop = first.taken(this.#loop);
    } else {
      first.inHandler(by);
      this.#connection.work.running.begin();
    }
    if (first.reportBegun()) {
      // The program may block the event loop next.
      this.#connection.session?.sayNow();
    }
    this.#taken += 1;
    this.#takenBytes += first.payload.length;
    this.#grantMore(false);
    return first;
  }

  /**
   * A reader without leases settles nothing, so CREDIT says that there is room again: when half of the last one is used, or, when the reader
   * is about to wait, any of it, since the broker may be holding back a message that did not fit.
   */
  #grantMore(aboutToWait: boolean): void {
    const half = this.#taken >= Math.ceil(this.#prefetch / 2) || this.#takenBytes >= this.#prefetchBytes / 2;
    if (!this.#leaseless || this.#taken === 0 || this.#prefetch === 0 || !(half || aboutToWait)) {
      return;
    }
    this.#connection.session?.receivers.credit(this.#number, this.#prefetch, this.#prefetchBytes);
    this.#taken = 0;
    this.#takenBytes = 0;
  }

  #receiver(): Receiver {
    const receiver: Receiver = {
      number: this.#number,
      queue: this.queue,
      wasOpen: false,
      consume: () => this.#consume(receiver.wasOpen),
      opened: (ack) => this.#opened(ack),
      delivered: (messages, leases) => this.#delivered(messages, leases),
      called: () => {},
      lost: () => this.#lost(),
      prune: () => this.#prune(),
      ended: (error) => this.#end(error),
      stop: () => void this.drain(),
    };
    return receiver;
  }

  #consume(wasOpen?: boolean): Uint8Array {
    const { group, visibilityTimeoutMs, startAt, tail, reads, isDeadLetterHandler } = this.#options;
    // A tail always starts at the end.
    const begin = this.#leaseless && tail !== true ? (this.#position ?? startAt) : startAt;
    const claims = tail !== true;
    return encodeExactly(ConsumeSchema, {
      subscription: this.#number,
      queue: this.queue,
      group,
      // 0 would be the broker's default; a paused subscription is paused again by CREDIT.
      prefetch: Math.max(1, this.#prefetch),
      prefetchBytes: BigInt(this.#prefetchBytes),
      concurrency: this.#concurrency,
      ...this.#options.shared,
      worker: this.#worker,
      adaptive: this.#isAdaptive,
      followsControls: tail !== true,
      claims,
      resumes: claims && wasOpen,
      returnsResults: this.#options.returnsResults,
      visibilityTimeoutMs: millis("visibilityTimeoutMs", visibilityTimeoutMs),
      role: isDeadLetterHandler ? DEAD_LETTERS : tail === true ? TAIL : undefined,
      contract: this.#contract,
      descriptors: this.#contract.descriptors,
      startAt: begin && wireStartAt(begin),
      reads: reads && { fields: [...reads] },
    });
  }

  #opened(ack: ConsumeAck): void {
    this.#leaseless = this.#options.tail === true || ack.group === "";
    if (this.#leaseless) {
      this.#position = resumePosition(this.#connection.work.log, this.queue, this.#position ?? this.#options.startAt, ack);
    }
    this.#taken = 0;
    this.#takenBytes = 0;
    if (this.#prefetch === 0) {
      this.#connection.session?.receivers.credit(this.#number, 0, this.#prefetchBytes);
    }
    this.#connection.work.log.warnFromBroker(this.queue, ack.warning);
    if (ack.onFailure !== "" && ack.onFailure !== "dlq") {
      this.#connection.work.log.warn("failed jobs do not reach the dead letter handler", { queue: this.queue, why: `the queue's on_failure is ${ack.onFailure}` });
    }
    this.#endIfGroupless();
    // A test broker has no streams.
    if (this.#options.broadcast && !this.#leaseless && this.#connection.session?.testLink === undefined) {
      void optional(this.#leave(false, invalid(`queue ${this.queue} is not a stream, so it cannot broadcast; remove \`broadcast\``)));
    }
    this.#readyDone?.resolve({ group: ack.group, groupExisted: ack.groupExisted, visibilityTimeoutMs: Number(ack.visibilityTimeoutMs) });
  }

  #delivered(messages: readonly Arrival[], leases: Leases): void {
    const now = performance.now();
    const { log } = this.#connection.work;
    this.#options.delivered?.(messages);
    for (const arrival of messages) {
      logDelivery(log, this.queue, arrival);
      const lease = arrival.leaseId.length === 0 ? undefined : leases.hold(this.queue, arrival, this.#number, false, now);
      const message = new Delivery(this.queue, arrival, this.#decode, lease, log);
      if (lease === undefined) {
        this.#position = { offset: arrival.seq + 1n };
        this.#items.push(message);
      } else {
        this.#insert(message);
      }
    }
    // The frames that were read together with this one may recall a message, or bring a more urgent one.
    microtask(() => this.#serve(false));
  }

  /** A message passes those of a lower priority, but none with its ordering key. */
  #insert(message: Delivery<T>): void {
    const { priority, orderingKey } = message;
    let at = this.#items.length;
    while (at > this.#next) {
      const last = this.#items[at - 1] as Delivery<T>;
      if (last.priority >= priority || (orderingKey !== undefined && last.orderingKey === orderingKey)) {
        break;
      }
      this.#items[at] = last;
      at -= 1;
    }
    this.#items[at] = message;
  }

  #prune(): void {
    this.#items = this.#items.filter((item) => item?.stale === false);
    this.#next = 0;
    microtask(() => this.#serve(false));
  }

  /** Waiting messages go back; what a reader without leases has is still its own. */
  #lost(): void {
    if (!this.#leaseless) {
      this.#items = [];
      this.#next = 0;
    }
  }

  #end(error: QwerqError | undefined): void {
    if (this.#over) {
      return;
    }
    this.#over = true;
    this.#forget();
    this.#handlers?.replay?.end();
    this.#changed();
    this.#readyDone?.reject(error ?? new ClosedError());
    if (!this.#leaseless || error === undefined) {
      this.#items = [];
      this.#next = 0;
    }
    // What a reader without leases has got is given out before the error.
    this.#waitsForTurn = false;
    this.#serve(false);
    const [first, ...others] = this.#takers.splice(0);
    if (first === undefined || error === undefined) {
      this.#error = error;
      first?.resolve({ done: true, value: undefined });
    } else {
      first.reject(error);
    }
    for (const taker of others) {
      taker.resolve({ done: true, value: undefined });
    }
  }
}

/** Where to begin, as the wire says it. */
export function wireStartAt(startAt: StartAt): Pick<WireStartAt, "at"> {
  if (startAt === "beginning" || startAt === "end") {
    return { at: { case: startAt, value: true } };
  }
  if ("offset" in startAt) {
    return { at: { case: "offset", value: BigInt(wholeNumber("the offset", startAt.offset)) } };
  }
  return { at: { case: "timeMs", value: BigInt(wholeNumber("the time to start at", toEpochMillis("the time to start at", startAt.time))) } };
}

/** `length` counts the parameters before the first one with a default value. One that takes `signal` apart wants the cancellation all the same. */
function takesOnlyTheMessage(handler: (...args: never[]) => unknown): boolean {
  return handler.length === 1 && !/^[^()]*\([^()]*,\s*\{\s*signal\b/.test(String(handler));
}
