// The client: a handle to one connection that comes back by itself. Payloads are bytes here; `queue` and `service` put types on them.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { onAbort } from "./abort.js";
import { Admin } from "./admin.js";
import { decodeFetched } from "./delivery_decoder.js";
import type { ReconnectOptions } from "./backoff.js";
import { type DeadLetter, type DeadLetterFilter, deadLetters } from "./dead_letters.js";
import { type Decode, Delivery, headerMap, nack, raw, reject, snooze } from "./delivery.js";
import { type ConnectionState, Connection } from "./connection.js";
import { checkOptionNames, type Fields, checkMillis, encode, encodeExactly, millis } from "./encode.js";
import { type QwerqError, UnavailableError, fromWire } from "./errors.js";
import { reasonOf } from "./failure.js";
import { handledCall } from "./handled_call.js";
import { checkKeyToCancel } from "./flow_control.js";
import type { Cancellation } from "./handlers.js";
import type { Say } from "./lease.js";
import type { Warner } from "./log.js";
import { parseId } from "./message_id.js";
import { checkNodeVersion } from "./node_version.js";
import * as Opcode from "./opcode.js";
import { Outbox, watched } from "./outbox.js";
import { type PartsOptions, type PublishedParts, publishSet } from "./parts.js";
import { type Identity, programIdentity } from "./identity.js";
import { type HeadersInit, type Published, type PublishOptions, wireHeaders } from "./publish.js";
import { type OutMessage, Publisher, type Receipt } from "./publisher.js";
import type { Fingerprint, Reply, Request } from "./request.js";
import { type CallContext, Responder, type ServeOptions } from "./responder.js";
import { type Processed, RAW_RESULTS, returning } from "./results.js";
import { prepareScopes } from "./scope.js";
import { addressesOf } from "./addresses.js";
import { Loop, TIMER_MS_MAX } from "./shutdown.js";
import type { Hooks } from "./hooks.js";
import { closeOnSignals } from "./signals.js";
import { type Limit, type Status, type StatusOptions, type TypedStatusOptions, finished, statusOf } from "./status.js";
import { logDelivery } from "./stream_position.js";
import { type ConsumeOptions, type StartAt, Subscription, wireStartAt } from "./subscription.js";
import { type Millis, toMillis } from "./time.js";
import { type Dial, dial } from "./transport.js";
import { Window } from "./publish_window.js";
import { fromWireBytes } from "./wire_codec.js";
import {
  CallResponseSchema,
  CallSchema,
  CancelDelayedSchema,
  DelayedCancelledSchema,
  FetchSchema,
  MessageStatusResponseSchema,
  MessageStatusSchema,
  SettleSchema,
  type Settled,
  SettledSchema,
} from "./wire_pb.js";

/** The version of this runtime, which the broker shows. */
export const VERSION: string = "0.3.0";

/** How long a call waits when nothing is said. */
const CALL_TIMEOUT_MS = 30_000;

/** How long a worker waits for its broker, when nothing is said. */
const WORKER_WAIT_MS = 30_000;

/** The most of a name or version that HELLO has room for beside the token. */
const NAME_CHARS_MAX = 200;

const NO_CONTRACT = new Uint8Array(0);

/** Settings of a client. */
export interface ConnectOptions {
  /** The broker's auth token. Default: what the variable `QWERQ_AUTH_TOKEN` says. */
  token?: string;
  /**
   * This program handles messages or answers calls until it is told to stop: the first connection waits for the broker, and SIGTERM and Ctrl-C
   * close the client, which lets handlers finish. A second Ctrl-C ends the program at once. When the last `Worker` stops, the client's other
   * consumers end too.
   */
  worker?: boolean;
  /** How long the first connection waits while no broker answers. Default: not at all; 30 s for a worker. */
  waitMs?: Millis;
  /** How long `close`, and `stop` of a worker, wait for handlers and loops to finish what they have begun. Default: 25 s. */
  graceMs?: Millis;
  /** The name that the broker shows for this client. Default: `OTEL_SERVICE_NAME`, or the name in package.json, or that of the program's file. */
  clientName?: string;
  /** The version that the broker shows for this client. Default: the version in package.json. */
  clientVersion?: string;
  /** Messages that may be published and not yet acknowledged; beyond it publishers wait. Default: 1,024. */
  publishWindow?: number;
  /** Payload bytes that may be published and not yet acknowledged. Default: 16 MiB. */
  publishWindowBytes?: number;
  /** How often this side says something at least. Default, and at most: what the broker says (10 s). */
  heartbeatMs?: Millis;
  /** How long one attempt to connect may take. Default: 5 s. */
  connectTimeoutMs?: Millis;
  /** How long a lease is renewed at most, from its delivery. Default: 12 h. */
  maxLeaseMs?: Millis;
  /** What to do when the connection is lost. Default: try for ever, at least once a second while the broker is down. */
  reconnect?: ReconnectOptions;
  /** Done around each publish and each call of a worker's handler. The first one is the outermost. */
  hooks?: readonly Hooks[];
  /** Told when the connection is made, lost, and closed for good. What it throws is ignored. */
  onConnection?: (state: ConnectionState) => void;
  /** Gets a line for each thing that goes wrong, such as a handler's error or a lost connection. Default: `console`. */
  logger?: Warner;
  /** Opens connections otherwise: through a proxy, or in a test. */
  dial?: Dial;
  /** Ends the first attempt to connect. */
  signal?: AbortSignal;
}

/** How to pull messages. */
export interface FetchOptions {
  /** The consumer group. Absent: `default`. */
  group?: string;
  /** Messages at most. Default: 1. */
  max?: number;
  /** How long to wait for the first one. Default: not at all. */
  waitMs?: Millis;
  /** How long a lease lasts between renewals. Default: as the queue says. */
  visibilityTimeoutMs?: Millis;
  /** The leases outlive this connection and are not renewed: they end by time, or by whoever presents the lease id. */
  detached?: boolean;
  /** Where a new group begins. */
  startAt?: StartAt;
  /** The fields that the program reads, as in `ConsumeOptions`. */
  reads?: readonly string[];
  /** Ends the waiting; messages that arrive all the same go back uncounted. */
  signal?: AbortSignal;
}

/** How to call. */
export interface CallOptions {
  /** How long to wait for the reply. Default: 30 s. */
  timeoutMs?: Millis;
  /** Headers of the request. */
  headers?: HeadersInit;
  /** Cancels the call. */
  signal?: AbortSignal;
}

const FETCH_OPTION_NAMES: Record<keyof FetchOptions, true> = {
  group: true, max: true, waitMs: true, visibilityTimeoutMs: true, detached: true, startAt: true, reads: true, signal: true,
};

const CALL_OPTION_NAMES: Record<keyof CallOptions, true> = { timeoutMs: true, headers: true, signal: true };

/** The answer to a call. */
export interface Replied {
  readonly payload: Uint8Array;
  readonly headers: ReadonlyMap<string, string>;
}

/** What is said about a lease by its id: see `Client.settle`. */
export type Settlement =
  | { readonly ack: true }
  | { readonly nack: { readonly delayMs?: Millis; readonly reason?: string } }
  | { readonly snoozeMs: Millis }
  | { readonly reject: string }
  | { readonly release: true }
  | { readonly extendMs: Millis };

/**
 * Connects to a broker: `host:port` by TCP, `ws://host:port` by WebSocket; or to the leader of a cluster by some of its nodes, as an array
 * or with commas in between. Tries each address once, in random order, and goes to the leader that a node names; while a cluster has no
 * leader it keeps trying for ten seconds. Throws ConnectError when no broker answers within `waitMs`, or none that leads, RefusedError when
 * one does but refuses the token.
 */
export async function connectClient(address: string | readonly string[], options: ConnectOptions = {}): Promise<Client> {
  checkNodeVersion();
  for (const name of ["waitMs", "graceMs"] as const) {
    // A deadline that has just passed means not to wait.
    checkMillis(name, Math.max(toMillis(name, options[name] ?? 0), 0));
  }
  for (const name of ["heartbeatMs", "connectTimeoutMs", "maxLeaseMs"] as const) {
    checkMillis(name, toMillis(name, options[name]));
  }
  await prepareScopes();
  const client = new Client(addressesOf(address), options, await programIdentity());
  await client.connected(options.signal);
  return client;
}

/** A connection to a broker. Close it, or declare it with `await using`. */
export class Client implements AsyncDisposable {
  /** Queues, groups, schemas and dead letters, for operators' tools. */
  readonly admin: Admin;
  /** @internal For workers. */
  readonly hooks: readonly Hooks[];
  /** @internal For workers. */
  readonly graceMs: number;
  /** @internal For typed queues. */
  readonly logger: Warner;
  /** @internal The workers that are running. */
  readonly workers: Set<object> = new Set();
  readonly #connection: Connection;
  readonly #publisher: Publisher;
  readonly #fetched: Loop;
  readonly #isWorker: boolean;
  #ignoreSignals: () => void = () => {};
  #subscriptions = 0;
  #lastWorker = 0;

  /** @internal Use `connectClient`. */
  constructor(addresses: readonly string[], options: ConnectOptions, identity: Identity) {
    const window = new Window(options.publishWindow ?? 1024, options.publishWindowBytes ?? 16 * 1024 * 1024);
    this.graceMs = toMillis("graceMs", options.graceMs ?? 25_000);
    this.logger = options.logger ?? console;
    this.#connection = new Connection(
      {
        addresses,
        token: options.token ?? identity.token ?? "",
        clientName: (options.clientName ?? identity.clientName ?? "qwerq-typescript").slice(0, NAME_CHARS_MAX),
        runtimeVersion: VERSION,
        clientVersion: (options.clientVersion ?? identity.clientVersion ?? VERSION).slice(0, NAME_CHARS_MAX),
        application: options.clientName === undefined ? (identity.application ?? "").slice(0, NAME_CHARS_MAX) : "",
        connectTimeoutMs: toMillis("connectTimeoutMs", options.connectTimeoutMs ?? 5_000),
        heartbeatMs: toMillis("heartbeatMs", options.heartbeatMs),
        maxLeaseMs: toMillis("maxLeaseMs", options.maxLeaseMs ?? 12 * 60 * 60 * 1000),
        reconnect: options.reconnect ?? {},
        waitMs: toMillis("waitMs", options.waitMs) ?? (options.worker === true ? WORKER_WAIT_MS : 0),
        graceMs: this.graceMs,
        onConnection: options.onConnection,
        logger: this.logger,
        dial: options.dial ?? dial,
      },
      (error) => {
        window.close(error);
        this.#ignoreSignals();
      },
    );
    this.#fetched = new Loop(this.#connection.work.running);
    this.#isWorker = options.worker === true;
    this.hooks = options.hooks ?? [];
    this.#publisher = this.hooks.reduceRight((publisher, hook) => hook.wrap(publisher), new Publisher(this.#connection, window));
    this.admin = new Admin(this.request.bind(this), this.#connection.work.log);
  }

  /** @internal */
  async connected(signal: AbortSignal | undefined): Promise<void> {
    await this.#connection.connect(signal);
    if (this.#isWorker) {
      this.#ignoreSignals = closeOnSignals(this);
    }
  }

  /** @internal For workers: aborted when the client has closed, with the reason. */
  get ended(): AbortSignal {
    return this.#connection.stop.signal;
  }

  /** @internal A worker has stopped. Has its work confirmed. The client stays open, but lets the process end when it has nothing to do. */
  async workerStopped(isLast = false): Promise<void> {
    const connection = this.#connection;
    // A WebSocket keeps the process alive until it is closed.
    if (connection.stopped !== undefined || (!connection.loosen() && this.#isWorker && connection.work.receivers.size === 0)) {
      return this.close();
    }
    if (isLast && this.#isWorker) {
      await connection.endConsumers();
    }
    await connection.confirm(this.#publisher.unanswered.allAnswered());
  }

  /** Whether there is a connection at this moment. Without one, work waits. */
  get isConnected(): boolean {
    return this.state === "connected";
  }

  /** Before and between connections work waits. A client that is closed, or has given up, stays so. */
  get state(): "connecting" | "connected" | "reconnecting" | "closed" {
    return this.#connection.state;
  }

  /** The largest message that the broker takes in one frame, and its release; `undefined` before the first connection. */
  get broker(): { readonly version: string; readonly session: string; readonly maxFrameBytes: number } | undefined {
    const agreed = this.#connection.agreed;
    return agreed && { version: agreed.brokerVersion, session: agreed.session, maxFrameBytes: agreed.maxFrameBytes };
  }

  /** Publishes one message and resolves when it is durable. Concurrent publishes share frames. */
  publish(queue: string, payload: Uint8Array, options: PublishOptions = {}, contract: Uint8Array = NO_CONTRACT): Promise<Published> {
    return watched(() => this.#publisher.submit(queue, payload, options, contract).then(({ result }) => result));
  }

  /**
   * Hands one message in and resolves as soon as the window has room for it. After a lost connection, the message is resent for up to two minutes,
   * and the broker stores it once. A failure is logged, and unless you read the receipt's `result`, it fails the attempt of the handler that
   * submitted the message, or else `close`.
   */
  submit(queue: string, payload: Uint8Array, options: PublishOptions = {}, contract: Uint8Array = NO_CONTRACT): Promise<Receipt> {
    const { unreported, work } = this.#connection;
    const watch = Outbox.watcher();
    const submitted = this.#publisher.submit(queue, payload, options, contract, "to-any-broker").then(({ result }): Receipt => {
      const markReported = unreported.track(result, (error) => work.log.warn("a submitted message has failed", { queue, why: reasonOf(error) }));
      const given = watch?.(result, markReported) ?? result;
      return {
        get result(): Promise<Published> {
          markReported();
          return given;
        },
      };
    });
    return watch?.(submitted) ?? submitted;
  }

  /** Publishes many, and throws a BatchError unless all went well; it says what became of each. One bad message does not fail its neighbours. */
  publishAll(queue: string, messages: Iterable<OutMessage | QwerqError>, contract: Uint8Array = NO_CONTRACT): Promise<Published[]> {
    return watched(() => this.#publisher.publishAll(queue, messages, contract));
  }

  /** Publishes all or none, in one frame. Throws the refusal of the first bad message. */
  publishAtomic(queue: string, messages: Iterable<OutMessage | QwerqError>, contract: Uint8Array = NO_CONTRACT): Promise<Published[]> {
    return watched(() => this.#publisher.publishAtomic(queue, messages, contract));
  }

  /**
   * Publishes parts to a queue, and a message that follows once all of them are acknowledged. Throws a BatchError when some
   * parts were refused; the message then waits for them. After any error or a crash, repeat the whole call: each part counts once.
   */
  publishParts(queue: string, parts: Iterable<OutMessage>, then: { queue: string; payload: Uint8Array }, options: PartsOptions): Promise<PublishedParts> {
    const follower = { queue: then.queue, contract: NO_CONTRACT, content: then.payload };
    return watched(() => publishSet(this, { queue, contract: NO_CONTRACT, content: parts }, follower, options));
  }

  /** Where the newest message with that id stands. A message that has ended is known while the queue keeps its record (`keep_finished`). */
  status(queue: string, id: string, options?: StatusOptions): Promise<Status<Uint8Array>>;
  /** @internal */
  status<R>(queue: string, id: string, options: TypedStatusOptions | undefined, decode: Decode<R>, wait?: Limit): Promise<Status<R>>;
  async status(queue: string, id: string, { group, signal, declared }: TypedStatusOptions = {}, decode: Decode<unknown> = raw, wait?: Limit): Promise<Status<unknown>> {
    const question = encodeExactly(MessageStatusSchema, { queue, id: parseId(id), group, waits: wait !== undefined, ...declared });
    const options: AskOptions = { safe: true, signal, timeout: wait };
    const { payload } = await this.#ask(Opcode.MessageStatus, question, Opcode.MessageStatusResponse, options);
    const response = fromWireBytes(MessageStatusResponseSchema, payload);
    this.#connection.work.log.warnFromBroker(queue, response.warning);
    return statusOf(response, decode);
  }

  /**
   * Waits until the message is acknowledged, and resolves with its result; `undefined`: the ack had none. It goes on after a lost connection.
   * Throws RefusedError (`message-failed` with the dead letter's error, `message-not-found`, `records-off`) or UnavailableError (`timeout`).
   */
  wait(queue: string, id: string, timeoutMs: Millis, options?: StatusOptions): Promise<Uint8Array | undefined>;
  /** @internal */
  wait<R>(queue: string, id: string, timeoutMs: Millis, options: TypedStatusOptions | undefined, decode: Decode<R>): Promise<R | undefined>;
  wait(queue: string, id: string, timeoutMs: Millis, options?: StatusOptions, decode: Decode<unknown> = raw): Promise<unknown> {
    const ask = (limit: Limit): Promise<Status<unknown>> => this.status(queue, id, options, decode, limit);
    const call = Outbox.current();
    const slot = call?.slots?.begin(call, queue, this.#connection.work.log);
    // The program may have chosen the id, and not awaited the publish.
    const result = finished(id, timeoutMs, ask, this.#publisher.unanswered.answered(queue), [options?.signal, this.ended], slot?.cause);
    return slot === undefined ? result : result.finally(slot.end);
  }

  /** As `consume(queue, options).forEach(handler)`, and what the handler returns is the message's result. */
  async process(
    queue: string,
    handler: (message: Delivery<Uint8Array>, cancellation: Cancellation) => Processed<Uint8Array>,
    options?: ConsumeOptions,
  ): Promise<void> {
    return this.consume(queue, { ...options, returnsResults: true }).forEach(returning(handler, RAW_RESULTS));
  }

  /**
   * Removes the delayed message with that delay key. `true`: it is removed, and nobody gets it. `false`: the queue has no such message, or the
   * message is due already. It first waits for the results of this client's earlier publishes to the queue. Await it before you use the key again.
   *
   * After a DisconnectedError the message may be removed or not. Cancel it again to make sure; `false` can then mean that the first request has
   * removed it.
   */
  async cancel(queue: string, delayKey: string): Promise<boolean> {
    checkKeyToCancel(delayKey);
    return this.#cancel({ queue, delayKey });
  }

  /** As `cancel`, for the delayed message with that id. The broker searches for it, so a delay key is faster. */
  async cancelById(queue: string, id: string): Promise<boolean> {
    return this.#cancel({ queue, id: parseId(id) });
  }

  async #cancel(cancel: { queue: string; delayKey?: string; id?: Uint8Array }): Promise<boolean> {
    await this.#publisher.unanswered.answered(cancel.queue);
    // It is not safe to repeat: a second request would answer `false` for a message that the first one has removed.
    const { payload } = await this.#ask(Opcode.CancelDelayed, encodeExactly(CancelDelayedSchema, cancel), Opcode.DelayedCancelled, {});
    return fromWireBytes(DelayedCancelledSchema, payload).removed;
  }

  /** The dead letters of a queue, oldest first: `for await (const letter of client.deadLetters("orders"))`. */
  deadLetters(queue: string, filter: DeadLetterFilter = {}): AsyncGenerator<DeadLetter<Uint8Array>, void, undefined> {
    return deadLetters(this.admin, queue, filter, raw);
  }

  /** Opens a subscription. What is wrong with it is thrown where it is iterated. */
  consume(queue: string, options?: ConsumeOptions): Subscription<Uint8Array>;
  /** @internal */
  consume<T>(queue: string, options: ConsumeOptions, contract: Uint8Array, decode: Decode<T>): Subscription<T>;
  consume(
    queue: string,
    options: ConsumeOptions = {},
    contract: Uint8Array = NO_CONTRACT,
    decode: Decode<unknown> = raw,
  ): Subscription<unknown> {
    return new Subscription(this.#connection, this.#nextSubscription(), queue, contract, options, decode);
  }

  /** Pulls up to `max` messages, waiting up to `waitMs` for the first one. */
  fetch(queue: string, options?: FetchOptions): Promise<Delivery<Uint8Array>[]>;
  /** @internal */
  fetch<T>(queue: string, options: FetchOptions, contract: Uint8Array, decode: Decode<T>): Promise<Delivery<T>[]>;
  async fetch(
    queue: string,
    options: FetchOptions = {},
    contract: Fingerprint = NO_CONTRACT,
    decode: Decode<unknown> = raw,
  ): Promise<Delivery<unknown>[]> {
    checkOptionNames("a fetch", options, FETCH_OPTION_NAMES);
    const { group, max = 1, detached, startAt, reads } = options;
    const fetch = encodeExactly(FetchSchema, {
      queue,
      group,
      max,
      waitMs: millis("waitMs", options.waitMs),
      visibilityTimeoutMs: millis("visibilityTimeoutMs", options.visibilityTimeoutMs),
      detached,
      contract,
      descriptors: contract.descriptors,
      startAt: startAt && wireStartAt(startAt),
      reads: reads && { fields: [...reads] },
      claims: true,
    });
    const reply = await this.#ask(Opcode.Fetch, fetch, Opcode.Fetched, { mayWait: true, signal: options.signal });
    const now = performance.now();
    const arrivals = decodeFetched(reply.payload);
    return arrivals.map((arrival) => {
      logDelivery(this.#connection.work.log, queue, arrival);
      const lease = arrival.leaseId.length === 0 ? undefined : reply.leases.hold(queue, arrival, arrivals, options.detached === true, now);
      const delivery = new Delivery(queue, arrival, decode, lease);
      if (options.detached !== true) {
        delivery.taken(this.#fetched);
      }
      return delivery;
    });
  }

  /** Settles or extends leases by their ids, detached ones above all. Resolves when that is durable, with those that were refused. */
  async settle(leaseIds: readonly Uint8Array[], settlement: Settlement): Promise<Settled> {
    const say = sayOf(settlement);
    const message = encode(SettleSchema, { ...say, leaseIds: [...leaseIds], confirm: true });
    const expect = say.opcode === Opcode.ExtendVisibility ? Opcode.ExtendVisibilityAck : Opcode.Settled;
    const asked = this.#ask(say.opcode, message, expect, {});
    if (say.opcode !== Opcode.ExtendVisibility) {
      // After the request: a client that closes may have waited for these leases only, and takes no requests then.
      this.#connection.session?.leases.settledById(leaseIds);
    }
    const reply = await asked;
    if (say.opcode !== Opcode.ExtendVisibility) {
      // Without a connection the leases were kept, so that the next one claimed them before this request.
      reply.leases.settledById(leaseIds);
    }
    return fromWireBytes(SettledSchema, reply.payload);
  }

  /**
   * Asks whoever serves the queue and resolves with the reply. Throws UnavailableError (`no-responders`, `responder-lost`, `overloaded`,
   * `timeout`), RefusedError when request or reply break the contract, or what the responder answered.
   */
  async call(queue: string, payload: Uint8Array, options: CallOptions = {}, contract: Uint8Array = NO_CONTRACT): Promise<Replied> {
    checkOptionNames("a call", options, CALL_OPTION_NAMES);
    const send = (hooked: CallOptions): Promise<Replied> => this.#call(queue, payload, hooked, contract);
    return this.hooks.reduceRight((next, hook) => hook.wrapCall(queue, next), send)(options);
  }

  async #call(queue: string, payload: Uint8Array, options: CallOptions, contract: Uint8Array): Promise<Replied> {
    const timeoutMs = Math.max(1, Number(millis("timeoutMs", options.timeoutMs ?? CALL_TIMEOUT_MS)));
    const call = encodeExactly(CallSchema, {
      queue,
      payload,
      headers: wireHeaders(options.headers),
      timeoutMs: BigInt(timeoutMs),
      contract,
      canResend: true,
      parentCallId: handledCall(),
    });
    const until = performance.now() + timeoutMs;
    const withTimeLeft = (): Uint8Array =>
      encode(CallSchema, { ...fromWireBytes(CallSchema, call), timeoutMs: millis("timeoutMs", Math.max(1, until - performance.now())) });
    const reply = await this.#ask(Opcode.Call, call, Opcode.CallResponse, {
      refresh: withTimeLeft,
      mayWait: true,
      signal: options.signal,
      timeout: {
        ms: timeoutMs,
        error: () => new UnavailableError("timeout", `nobody on queue ${queue} replied within ${timeoutMs} ms`, { number: 2003 }),
      },
    });
    const response = fromWireBytes(CallResponseSchema, reply.payload);
    this.#connection.work.log.warnFromBroker(queue, response.warning);
    if (response.error !== undefined) {
      throw fromWire(response.error);
    }
    return { payload: response.payload, headers: headerMap(response.headers) };
  }

  /** Serves the calls of a queue. */
  serve(queue: string, handler: Handler<Uint8Array>, options: ServeOptions = {}): Responder<Uint8Array> {
    return this.serveAs(queue, handler, options, NO_CONTRACT, raw);
  }

  /** @internal */
  serveAs<T>(queue: string, handler: Handler<T>, options: ServeOptions, contract: Uint8Array, decode: Decode<T>): Responder<T> {
    const hooked = this.hooks.reduceRight((next, hook) => hook.wrapServe(queue, next), handler);
    return new Responder(this.#connection, this.#nextSubscription(), queue, contract, options, decode, hooked);
  }

  /** @internal Marks the subscriptions that `open` creates synchronously as one worker's. */
  asWorker(open: () => void): void {
    this.#lastWorker += 1;
    this.#connection.openingWorker = this.#lastWorker;
    try {
      open();
    } finally {
      this.#connection.openingWorker = 0;
    }
  }

  /** @internal One request of any kind and its decoded reply. */
  async request<I extends DescMessage, O extends DescMessage>(
    opcode: number,
    schema: I,
    message: Fields<I>,
    expect: number,
    reply: O,
    safe: boolean,
  ): Promise<MessageShape<O>> {
    const { payload } = await this.#ask(opcode, encodeExactly(schema, message), expect, { safe });
    return fromWireBytes(reply, payload);
  }

  /**
   * Takes no more messages and calls, waits up to `graceMs` until handlers and loops are done with what they have, sends all that waits, has it
   * confirmed, and closes the connection. A message that was taken and not settled costs an attempt. Rejects with DisconnectedError when
   * something could not be sent, or when the broker has not confirmed it for 5 s. It also rejects with the error of a submitted message
   * that neither its receipt nor a handler's attempt has reported.
   */
  close(): Promise<void> {
    return this.#connection.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #nextSubscription(): number {
    this.#subscriptions += 1;
    return this.#subscriptions;
  }

  #ask(opcode: number, payload: Uint8Array, expect: number, options: AskOptions): Promise<Reply> {
    const { signal, timeout } = options;
    if (signal?.aborted === true) {
      return Promise.reject(signal.reason);
    }
    return new Promise((resolve, reject) => {
      const over = (): void => {
        clearTimeout(timer);
        forget();
      };
      const request: Request = {
        opcode,
        payload,
        expect,
        safe: options.safe,
        mayWait: options.mayWait,
        refresh: options.refresh,
        refused: 0,
        resolve(reply) {
          over();
          resolve(reply);
        },
        reject(error) {
          over();
          reject(error);
        },
      };
      const giveUp = (error: unknown): void => {
        this.#connection.cancel(request);
        request.reject(error);
      };
      const forget = onAbort(signal, () => giveUp(signal?.reason));
      const timer = timeout === undefined ? undefined : setTimeout(() => giveUp(timeout.error()), Math.min(timeout.ms, TIMER_MS_MAX));
      this.#connection.request(request);
    });
  }
}

/** Generated code names the oldest runtime that it fits. A later runtime lists that one here for as long as the code fits. */
export type GeneratedFor = "0.2" | "0.3";

/** The client as generated code has it. When this does not compile, generate the code again, or install a runtime that its header names. */
export type ClientFor<Since extends GeneratedFor> = Since extends string ? Client : never;

/** The client of any output. A program with several outputs gives them one: `new Queues(others.client)`. */
export type AnyClient = Pick<Client, "isConnected" | "state" | "broker" | "close">;

/** Answers one call. */
export type Handler<T> = (request: T, context: CallContext) => Uint8Array | Promise<Uint8Array>;

interface AskOptions {
  refresh?: Request["refresh"];
  safe?: boolean;
  mayWait?: boolean;
  signal?: AbortSignal | undefined;
  timeout?: Limit | undefined;
}

function sayOf(settlement: Settlement): Say {
  if ("nack" in settlement) {
    const delayMs = toMillis("delayMs", settlement.nack.delayMs);
    checkMillis("delayMs", delayMs && Math.max(delayMs, 0));
    return nack(settlement.nack);
  }
  if ("snoozeMs" in settlement) {
    return snooze(settlement.snoozeMs);
  }
  if ("reject" in settlement) {
    return reject(settlement.reject);
  }
  if ("extendMs" in settlement) {
    return { opcode: Opcode.ExtendVisibility, visibilityTimeoutMs: millis("extendMs", settlement.extendMs) };
  }
  return { opcode: "ack" in settlement ? Opcode.Ack : Opcode.Release };
}

