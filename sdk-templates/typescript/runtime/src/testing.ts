// A broker in memory, to test handlers, workers and services without a real one:
//
//   const broker = new TestBroker();
//   await using queues = await connect("test", { dial: broker.dial });
//
// It has queues, groups, attempts, priorities, lanes, unique keys, results and calls. It has no contracts, no limits and no disk, and no time
// passes: retries run at once, and a delayed or snoozed message waits for `makeDue` or for its parts. Queues come into being when they are used,
// and keep all their records.

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { fromBinary } from "@bufbuild/protobuf";

import { NO_HEARTBEAT, PROTOCOL_VERSION } from "./connect.js";
import { type Fields, encode } from "./encode.js";
import type { RefusedError } from "./errors.js";
import { type Frame, FrameDecoder, encodeFrame } from "./frame.js";
import { Drain, HandlerErrors } from "./memory_drain.js";
import { Management } from "./memory_management.js";
import { DeclaredOptions } from "./memory_options.js";
import { type Relayed, relayed } from "./memory_outbox.js";
import { type FailedAttempt, type Handled, type Job, MemoryQueue } from "./memory_queue.js";
import { atomicRefusals, publishItem, statusAnswer } from "./memory_requests.js";
import { KeyRun } from "./memory_runs.js";
import { parseId } from "./message_id.js";
import * as Opcode from "./opcode.js";
import { backupTimer, microtask } from "./real_timers.js";
import { SERVE } from "./responder.js";
import { DEAD_LETTERS } from "./subscription.js";
import type { Execute } from "./transaction.js";
import type { Dial, TestLink, Transport, TransportEvents } from "./transport.js";
import { DeliverSchema, ProgressSchema, PublishAckSchema } from "./wire_broker_pb.js";
import {
  type Call,
  CallResponseSchema,
  CallSchema,
  CancelDelayedSchema,
  CancelSchema,
  type Consume,
  ConsumeAckSchema,
  ConsumeSchema,
  CreditSchema,
  DelayedCancelledSchema,
  type Delivered,
  ErrorSchema,
  type Fetch,
  FetchSchema,
  FetchedSchema,
  HelloAckSchema,
  MessageStatusResponseSchema,
  MessageStatusSchema,
  PublishSchema,
  SettleSchema,
  SettledSchema,
  SubscriptionEndedSchema,
  UnsubscribeSchema,
} from "./wire_pb.js";
import type { Worker } from "./worker.js";

export { DrainError, type FailedJob } from "./memory_drain.js";
export type { FailedAttempt, Handled } from "./memory_queue.js";

/** The visibility timeout that subscriptions report. */
const FOREVER_MS = 12 * 60 * 60 * 1000;

/** Thousands of years, so that no lease expires when a test moves the clock. */
const LEASE_MS = 2 ** 48;

const FRAME_BYTES_MAX = 64 * 1024 * 1024;

/** The broker's default. */
const MAX_DELIVERIES = 30;

/** What the broker takes for a prefetch of 0. */
const PREFETCH_DEFAULT = 32;

const DRAIN_LIMIT = 1000;

/** The options of a `TestBroker`. */
export interface TestBrokerOptions {
  /** The number of attempts in queues that declare none. Defaults to 30. */
  maxDeliveries?: number;
  /**
   * The path of a qwerq.toml whose `max_deliveries`, `on_failure`, `delay` and `unique_until` apply. The file is read with `qwer-q`
   * from the PATH, or with the program in `QWERQ_BINARY`. If that fails, so does `connect`.
   */
  config?: string;
  /** How many deliveries `drain` may make beyond the messages that wait when it begins. Retries count only with `retry-forever`. Defaults to 1,000. */
  drainLimit?: number;
}

/** A broker for tests. Any number of clients may connect to it. */
export class TestBroker {
  /** What `connect` takes as the option `dial`; the address does not matter. */
  readonly dial: Dial;
  /** @internal */
  readonly management: Management = new Management((name) => this.queue(name));
  /** @internal */
  readonly options: DeclaredOptions;
  /** @internal Whether `drain` is starting workers, which then get messages only during drains. */
  isStartingWorkers = false;
  /** @internal */
  readonly link: TestLink = { isDraining: () => this.#drain !== undefined, failed: (id, reason, thrown) => this.#errors.add(id, reason, thrown) };
  readonly #errors = new HandlerErrors();
  readonly #configured: Promise<void> | undefined;
  readonly #drainLimit: number;
  #drain: Drain | undefined;
  /** After a drain that did not end, nothing is delivered until the next one. */
  #isHalted = false;
  readonly #queues = new Map<string, MemoryQueue>();
  readonly #lines = new Set<Line>();
  /** Calls that wait for their reply, by call id. */
  readonly #calls = new Map<string, { readonly caller: Line; readonly requestId: number }>();
  #ids = 0;

  constructor({ maxDeliveries = MAX_DELIVERIES, config, drainLimit = DRAIN_LIMIT }: TestBrokerOptions = {}) {
    this.options = new DeclaredOptions(maxDeliveries);
    this.#drainLimit = drainLimit;
    this.#configured = config === undefined ? undefined : this.options.load(config);
    this.#configured?.catch(() => {});
    this.dial = async (_address, events) => {
      if (this.#configured !== undefined) {
        await this.#configured;
      }
      const line = new Line(this, events);
      this.#lines.add(line);
      return line;
    };
  }

  /**
   * Resolves when a message is done with: in that group, or in the first one that is. `message` is what `publish` has returned.
   *
   *   const order = await queues.orders.publish({ id: "o-1" });
   *   assert.equal((await broker.handled("orders", order)).end, "acked");
   */
  handled(queue: string, message: { readonly id: string }, group?: string): Promise<Handled> {
    return this.queue(queue).handled(parseId(message.id).join(), group);
  }

  /**
   * Runs all pending jobs, including those that handlers publish, and resolves when none is left. It starts those of the workers that are not
   * running, and they then get messages only during drains. Retries run at once. Snoozed and paused messages stay, and so do those that wait
   * for `makeDue` or have no consumer. A batch does not wait for its time limit, and has key runs if its handler asks for them.
   *
   * Rejects with a `DrainError` if a job has failed permanently since the previous drain, or if the work exceeds `drainLimit`.
   */
  async drain(...workers: Pick<Worker, "ready" | "run">[]): Promise<void> {
    const all = workers as Worker[];
    await Promise.all(all.filter(({ hasStarted }) => hasStarted).map(({ ready }) => ready));
    this.isStartingWorkers = true;
    const starts = all.filter(({ hasStarted }) => !hasStarted).map((worker) => Promise.race([worker.run(), worker.ready]));
    await Promise.all(starts).finally(() => (this.isStartingWorkers = false));

    const groups = new Map([...this.#lines].flatMap((line) => line.groups).map((group) => [group.join(), group]));
    if (groups.size === 0) {
      throw new Error("nothing consumes the messages; pass a worker of this broker to `drain`");
    }
    if (this.#drain !== undefined) {
      throw new Error("another drain is in progress");
    }
    const backlog = [...groups.values()].reduce((sum, [queue, group]) => sum + this.queue(queue).backlog(group), 0);
    const drain = new Drain(backlog + this.#drainLimit);
    this.#drain = drain;
    this.deliver();
    // Under fake timers, nothing else keeps the process alive while a partial batch waits.
    const release = backupTimer(() => {}, FOREVER_MS);
    await drain.idle;
    release?.();
    drain.check([...this.#queues.values()].flatMap((queue) => queue.newFailures()), this.#errors);
  }

  /**
   * Calls `work` with a transaction to pass to an outbox in place of a database's. Its messages are published when `work` resolves, and
   * discarded if it rejects.
   */
  async transaction<T>(work: (transaction: Execute) => T | PromiseLike<T>): Promise<T> {
    await this.#configured;
    const rows: Relayed[] = [];
    let isOpen = true;
    try {
      const result = await work(async (_statement, parameter) => {
        if (!isOpen) {
          throw new Error("the transaction has ended");
        }
        const inserted = relayed(parameter);
        inserted.forEach((row) => rows.push(row));
        return inserted.length;
      });
      rows.forEach(({ queue, item }) => publishItem((name) => this.queue(name), queue, item, item.id));
      return result;
    } finally {
      isOpen = false;
      this.deliver();
    }
  }

  /** Lets the delayed and snoozed messages of a queue that wait for it fall due, and says how many they are. Until then they can be replaced and cancelled. */
  makeDue(queue: string): number {
    const count = this.queue(queue).makeDue();
    this.deliver();
    return count;
  }

  /** @internal */
  queue(name: string): MemoryQueue {
    const known = this.#queues.get(name) ?? new MemoryQueue(name, this.options);
    this.#queues.set(name, known);
    return known;
  }

  /** @internal So many bytes that nobody else has. */
  newId(bytes: number): Uint8Array {
    this.#ids += 1;
    const id = new Uint8Array(bytes);
    new DataView(id.buffer).setUint32(bytes - 4, this.#ids);
    return id;
  }

  /** @internal Something has come, or there is room for it. */
  deliver(): void {
    const drain = this.#drain;
    if (drain === undefined && this.#isHalted) {
      return;
    }
    this.#lines.forEach((line) => line.deliver(drain));
    // Partial batches start once no other handler can add to them.
    if (drain !== undefined && [...this.#lines].every((line) => line.isCollecting)) {
      this.#lines.forEach((line) => line.startBatches());
    }
    if (drain !== undefined && ![...this.#lines].some((line) => line.isBusy)) {
      this.#drain = undefined;
      this.#isHalted = drain.isEndless;
      drain.end();
    }
  }

  /** @internal Gives a call to whoever serves its queue. */
  call(caller: Line, requestId: number, call: Call): void {
    const responder = [...this.#lines].find((line) => line.serves(call.queue) !== undefined);
    if (responder === undefined) {
      caller.refuse(requestId, 2004, "no-responders", `nobody serves calls on queue ${call.queue}`);
      return;
    }
    const callId = this.newId(16);
    this.#calls.set(callId.join(), { caller, requestId });
    responder.send(Opcode.Call, CallSchema, { ...call, callId, subscription: responder.serves(call.queue) });
  }

  /** @internal */
  answer(response: MessageShape<typeof CallResponseSchema>): void {
    const call = this.#calls.get(response.callId.join());
    this.#calls.delete(response.callId.join());
    call?.caller.send(Opcode.CallResponse, CallResponseSchema, response, call.requestId);
  }

  /** @internal */
  gone(line: Line): void {
    this.#lines.delete(line);
  }
}

/** A subscription, and how much it holds. */
interface Consumer {
  readonly consume: Consume;
  /** It gets messages only during drains. */
  readonly isOnDemand: boolean;
  prefetch: number;
  held: number;
  /** The newest run of each ordering key. */
  readonly runs: Map<string, KeyRun>;
}

interface Held {
  readonly queue: MemoryQueue;
  readonly job: Job;
  readonly consumer: Consumer | undefined;
  readonly run?: KeyRun | undefined;
  /** Whether its batch may still be waiting for more messages. */
  awaitsBatch?: boolean;
}

/** One client's connection. */
class Line implements Transport {
  readonly testLink: TestLink;
  readonly #broker: TestBroker;
  readonly #events: TransportEvents;
  readonly #decoder = new FrameDecoder(FRAME_BYTES_MAX);
  readonly #consumers = new Map<number, Consumer>();
  readonly #leases = new Map<string, Held>();
  readonly #fetches = new Map<number, Fetch>();
  #isOpen = true;

  constructor(broker: TestBroker, events: TransportEvents) {
    this.testLink = broker.link;
    this.#broker = broker;
    this.#events = events;
  }

  write(frames: Uint8Array): boolean {
    this.#decoder.push(frames);
    // The client is in the middle of something.
    microtask(() => {
      for (let frame = this.#decoder.next(); frame !== undefined; frame = this.#decoder.next()) {
        this.#receive(frame);
      }
      this.#broker.deliver();
    });
    return true;
  }

  close(): void {
    microtask(() => this.destroy());
  }

  destroy(): void {
    if (this.#isOpen) {
      this.#isOpen = false;
      this.#broker.gone(this);
      this.#leases.forEach((held) => end(held, Opcode.Nack, { reason: "the consumer is gone", delayMs: undefined }, false));
      this.#broker.deliver();
      this.#events.ended(undefined);
    }
  }

  /** It has no socket that keeps the process alive. */
  unref(): void {}

  send<D extends DescMessage>(opcode: number, schema: D, message: Fields<D>, requestId?: number): void {
    this.#sendFrame(encodeFrame(opcode, requestId, encode(schema, message)));
  }

  #sendFrame(frame: Uint8Array): void {
    microtask(() => this.#isOpen && this.#events.received(frame));
  }

  refuse(requestId: number, code: number, name: string, message: string): void {
    this.send(Opcode.Error, ErrorSchema, { code, name, message }, requestId);
  }

  /** The subscription that answers the calls of a queue. */
  serves(queue: string): number | undefined {
    const consumers = [...this.#consumers.values()];
    return consumers.find(({ consume }) => consume.role === SERVE && consume.queue === queue)?.consume.subscription;
  }

  /** The queue and group of each subscription. */
  get groups(): (readonly [queue: string, group: string])[] {
    return [...this.#consumers.values()].map(({ consume }) => [consume.queue, consume.group || "default"]);
  }

  /** Whether a subscription holds a message. */
  get isBusy(): boolean {
    return [...this.#leases.values()].some(({ consumer }) => consumer !== undefined);
  }

  /** Whether every message that its subscriptions hold waits for its batch. */
  get isCollecting(): boolean {
    return [...this.#leases.values()].every(({ consumer, awaitsBatch }) => consumer === undefined || awaitsBatch);
  }

  /** Ends the wait of its partial batches. */
  startBatches(): void {
    this.#leases.forEach((held) => (held.awaitsBatch = false));
    for (const [subscription, { held }] of this.#consumers) {
      if (held > 0) {
        this.send(Opcode.Message, DeliverSchema, { subscription });
      }
    }
  }

  /** Hands out what there is room for. */
  deliver(drain: Drain | undefined): void {
    for (const consumer of this.#consumers.values()) {
      const { role, queue: name, group, subscription, adaptive, concurrency, weight, batchSize, keyRuns } = consumer.consume;
      const awaitsBatch = batchSize > 0;
      const hasRuns = awaitsBatch && keyRuns;
      const queue = this.#broker.queue(name);
      const messages: Delivered[] = [];
      const capacity = adaptive ? Math.min((concurrency || 1) + (weight || 1) - 1, consumer.prefetch) : consumer.prefetch;
      while (role === 0 && consumer.held < capacity && (drain !== undefined || !consumer.isOnDemand)) {
        // A key run counts as one delivery of the drain.
        const follower = hasRuns ? queue.takeForRun(group || "default", (key) => consumer.runs.get(key)?.isOpen === true) : undefined;
        const job = follower ?? queue.take(group || "default", (next) => drain?.admits(name, next) ?? true);
        if (job === undefined) {
          break;
        }
        const run = hasRuns && job.message.orderingKey !== "" ? runOf(consumer, job) : undefined;
        const follows = run?.add(job);
        consumer.held += 1;
        messages.push({ ...this.#lend({ queue, job, consumer, run, awaitsBatch }), follows });
      }
      if (messages.length > 0) {
        this.send(Opcode.Message, DeliverSchema, { subscription, messages });
      }
    }
    for (const [requestId, fetch] of this.#fetches) {
      this.#fetch(requestId, fetch, false);
    }
  }

  #lend(held: Held): Delivered {
    const leaseId = this.#broker.newId(24);
    this.#leases.set(leaseId.join(), held);
    const { message, failures } = Object.assign(held.job, { isBegun: true, held: {} });
    const delivery = { leaseId, attempt: failures.length + 1, skipped: 0n, leaseMs: BigInt(LEASE_MS), schemaVersion: 0 };
    return { $typeName: "qwerq.v1.Delivered", ...message, ...delivery, warning: "", unreadable: false, lastAttempt: held.queue.isLastAttempt(held.job) };
  }

  #fetch(requestId: number, { queue: name, group, max }: Fetch, isLast: boolean): void {
    const queue = this.#broker.queue(name);
    const messages: Delivered[] = [];
    for (let job = queue.take(group || "default"); job !== undefined; job = queue.take(group || "default")) {
      messages.push(this.#lend({ queue, job, consumer: undefined }));
      if (messages.length >= max) {
        break;
      }
    }
    if (messages.length > 0 || isLast) {
      this.#fetches.delete(requestId);
      this.send(Opcode.Fetched, FetchedSchema, { messages }, requestId);
    }
  }

  #receive({ opcode, requestId = 0, payload }: Frame): void {
    switch (opcode) {
      case Opcode.Hello: {
        const ack = { protocol: PROTOCOL_VERSION, session: "test", brokerVersion: "test", heartbeatMs: NO_HEARTBEAT };
        return this.send(Opcode.HelloAck, HelloAckSchema, ack);
      }
      case Opcode.Heartbeat:
        return;
      case Opcode.Publish:
        return this.#publish(requestId, payload);
      case Opcode.CancelDelayed: {
        const { queue, delayKey, id } = fromBinary(CancelDelayedSchema, payload);
        return this.send(Opcode.DelayedCancelled, DelayedCancelledSchema, { removed: this.#broker.queue(queue).cancel(delayKey, id) }, requestId);
      }
      case Opcode.MessageStatus:
        return this.#status(requestId, payload);
      case Opcode.Progress: {
        const { leaseId, percent, text } = fromBinary(ProgressSchema, payload);
        const job = this.#leases.get(leaseId.join())?.job;
        if (job !== undefined) {
          job.held = { progress: { percent, text } };
          (job.reports ??= []).push({ percent, text });
        }
        return;
      }
      case Opcode.Consume:
        return this.#consume(requestId, fromBinary(ConsumeSchema, payload));
      case Opcode.Credit: {
        const { subscription, prefetch } = fromBinary(CreditSchema, payload);
        const consumer = this.#consumers.get(subscription);
        if (consumer !== undefined) {
          consumer.prefetch = prefetch;
        }
        return;
      }
      case Opcode.Unsubscribe: {
        const { subscription } = fromBinary(UnsubscribeSchema, payload);
        this.#consumers.delete(subscription);
        return this.send(Opcode.SubscriptionEnded, SubscriptionEndedSchema, { subscription }, requestId);
      }
      case Opcode.Fetch: {
        const fetch = fromBinary(FetchSchema, payload);
        this.#fetches.set(requestId, fetch);
        const answer = (): unknown => this.#fetches.has(requestId) && this.#fetch(requestId, fetch, true);
        setTimeout(answer, Number(fetch.waitMs));
        // A fetch that does not wait must not depend on fake timers.
        if (Number(fetch.waitMs) === 0) {
          backupTimer(answer, 0);
        }
        return;
      }
      case Opcode.Cancel:
        this.#fetches.delete(fromBinary(CancelSchema, payload).requestId);
        return;
      case Opcode.Ack:
      case Opcode.Nack:
      case Opcode.Reject:
      case Opcode.Release:
      case Opcode.ExtendVisibility:
        return this.#settle(opcode, requestId, payload);
      case Opcode.Call:
        return this.#broker.call(this, requestId, fromBinary(CallSchema, payload));
      case Opcode.CallResponse:
        return this.#broker.answer(fromBinary(CallResponseSchema, payload));
      default:
        return this.#manage(opcode, requestId, payload);
    }
  }

  #manage(opcode: number, requestId: number, payload: Uint8Array): void {
    const handler = this.#broker.management.handlers.get(opcode);
    if (handler === undefined) {
      return this.refuse(requestId, 1015, "unsupported", "the broker for tests cannot do this; test it with a real one");
    }
    try {
      const [reply, body] = handler(payload);
      this.#sendFrame(encodeFrame(reply, requestId, body));
    } catch (error) {
      this.send(Opcode.Error, ErrorSchema, refusal(error as RefusedError), requestId);
    }
  }

  #publish(requestId: number, payload: Uint8Array): void {
    const { queue: name, items, atomic } = fromBinary(PublishSchema, payload);
    const queueOf = (queue: string): MemoryQueue => this.#broker.queue(queue);
    const refusals = atomic ? atomicRefusals(queueOf, name, items) : undefined;
    const results = items.map((item, index) => {
      if (refusals !== undefined) {
        return { error: refusal(refusals[index] as RefusedError) };
      }
      try {
        return publishItem(queueOf, name, item, item.id.length > 0 ? item.id : this.#broker.newId(16));
      } catch (error) {
        return { error: refusal(error as RefusedError) };
      }
    });
    this.send(Opcode.PublishAck, PublishAckSchema, { results }, requestId);
  }

  #status(requestId: number, payload: Uint8Array): void {
    const question = fromBinary(MessageStatusSchema, payload);
    try {
      this.send(Opcode.MessageStatusResponse, MessageStatusResponseSchema, statusAnswer(this.#broker.queue(question.queue), question), requestId);
    } catch (error) {
      this.send(Opcode.Error, ErrorSchema, refusal(error as RefusedError), requestId);
    }
  }

  #consume(requestId: number, consume: Consume): void {
    const { subscription, group, prefetch } = consume;
    let onFailure = "";
    if (consume.role === DEAD_LETTERS) {
      const source = this.#broker.queue(consume.queue);
      const reports = this.#broker.queue(`${consume.queue}:${group || "default"}:dead-letters`);
      source.reportTo(reports, group || "default");
      onFailure = String(this.#broker.options.get(source.name, "on_failure") ?? "dlq");
      Object.assign(consume, { role: 0, queue: reports.name });
    }
    this.#consumers.set(subscription, { consume, isOnDemand: this.#broker.isStartingWorkers, prefetch: prefetch || PREFETCH_DEFAULT, held: 0, runs: new Map() });
    const agreed = { subscription, group: group || "default", visibilityTimeoutMs: BigInt(FOREVER_MS), onFailure };
    this.send(Opcode.ConsumeAck, ConsumeAckSchema, agreed, requestId);
  }

  #settle(opcode: number, requestId: number, payload: Uint8Array): void {
    const { leaseIds, confirm, reason, delayMs, snooze, result } = fromBinary(SettleSchema, payload);
    const refused: { index: number }[] = [];
    leaseIds.forEach((id, index) => {
      const held = this.#leases.get(id.join());
      if (held === undefined) {
        refused.push({ index });
      } else if (opcode !== Opcode.ExtendVisibility) {
        this.#leases.delete(id.join());
        end(held, opcode, { reason, delayMs: delayMs === undefined ? undefined : Number(delayMs) }, snooze, result);
      }
    });
    if (confirm) {
      const answer = opcode === Opcode.ExtendVisibility ? Opcode.ExtendVisibilityAck : Opcode.Settled;
      this.send(answer, SettledSchema, { settled: leaseIds.length - refused.length, refused }, requestId);
    }
  }
}

function refusal({ number, code, message, details }: RefusedError): { code: number; name: string; message: string; details: Record<string, string> } {
  return { code: number, name: code, message, details };
}

/** Returns the open run of a message's key, or begins one that ends with the consumer's next batch. */
function runOf({ consume: { batchSize }, held, runs }: Consumer, job: Job): KeyRun {
  let run = runs.get(job.message.orderingKey);
  if (!run?.isOpen) {
    run = new KeyRun(job.isIsolated ? 1 : batchSize - (held % batchSize));
    runs.set(job.message.orderingKey, run);
  }
  return run;
}

function end(held: Held, opcode: number, failure: FailedAttempt, snooze: boolean, result?: Uint8Array): void {
  if (held.consumer !== undefined) {
    held.consumer.held -= 1;
  }
  if (held.run === undefined) {
    return apply(held, opcode, failure, snooze, result);
  }
  held.run.settle(held.job, {
    isFailure: opcode === Opcode.Nack && !snooze,
    apply: () => apply(held, opcode, failure, snooze, result),
    release: () => apply(held, Opcode.Release, failure, false),
  });
}

function apply({ queue, job }: Held, opcode: number, failure: FailedAttempt, snooze: boolean, result?: Uint8Array): void {
  job.held = undefined;
  switch (opcode) {
    case Opcode.Ack:
      return failure.reason === "" ? queue.acknowledge(job, result) : queue.reject(job, failure.reason);
    case Opcode.Nack:
      return snooze ? queue.snooze(job, failure.delayMs ?? 0) : queue.fail(job, failure);
    case Opcode.Reject:
      return queue.reject(job, failure.reason);
    default:
      return queue.giveBack(job);
  }
}
