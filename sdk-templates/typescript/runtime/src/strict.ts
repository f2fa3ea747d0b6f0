// The types of queues, services and outboxes in an output with `strict = true`. At run time they
// are the ordinary ones. `strict_fields` has the checks.

import type { DescMessage, Message } from "@bufbuild/protobuf";

import type { CallOptions, FetchOptions } from "./client.js";
import type { DeadLetter, DeadLetterFilter } from "./dead_letters.js";
import type { Delivery } from "./delivery.js";
import type { Cancellation } from "./handlers.js";
import type { OutboxOptions } from "./outbox_row.js";
import type { PartsOptions, PublishedParts } from "./parts.js";
import type { Published, PublishOptions } from "./publish.js";
import type { Receipt } from "./publisher.js";
import type { ContractInfo, Queue } from "./queue.js";
import type { PauseOptions, RedriveResult, ResumeOptions } from "./queue_controls.js";
import type { CallContext, Responder, ServeOptions } from "./responder.js";
import type { Processed } from "./results.js";
import type { Schedule, ScheduleInput, ScheduleOptions } from "./schedules.js";
import type { Status, StatusOptions } from "./status.js";
import type { Check, Complete, Input } from "./strict_fields.js";
import type { Linked, LinkedReturn } from "./strict_links.js";
import type { ConsumeOptions, Subscription } from "./subscription.js";
import type { Millis } from "./time.js";
import type { Transaction } from "./transaction.js";

/** The types that generated code declares for a strict queue. */
export interface StrictTypes {
  message: Message;
  /** The message as consumers see it, which may be a subset. */
  body: unknown;
  /** The result or reply. */
  result: unknown;
  /** The declared consumer groups, or `string`. */
  group: string;
  /** False if the queue is declared without `keep_finished`. */
  records: boolean;
  /** The required fields, by message name. */
  required: unknown;
}

/** A strict queue or service. */
export interface Typed<T> {
  /** The contract that this was generated from. */
  readonly contract: ContractInfo;
  /** Carries types for the compiler, and is never set. */
  readonly $types: T;
}

/** The message that a strict queue accepts: `const order: InputOf<Queues["orders"]> = { ... }`. */
export type InputOf<Q> =
  Q extends Typed<infer T extends StrictTypes> ? Complete<T["message"], T["required"]> : never;

/** Limits options to the declared groups. `reads` is excluded, since the body's type ignores it. */
export type InGroup<Options, Group> = Options & { group?: Group; reads?: never };

/** The constraint for the return type of a handler that replies with the message `M`. */
export type Reply<M> = Input<M> | Promise<Input<M>>;

/** Checks the inferred return type of a handler. */
export type CheckResult<V, T extends StrictTypes> = Check<Awaited<V>, T["result"], T["required"]>;

type CheckMessage<V, T extends StrictTypes> = Check<V, T["message"], T["required"]>;

/** A message of a batch, with or without its own options. */
type Item<M, Options> = Input<M> | readonly [message: Input<M>, options: Options];

type Unpaired<V> = V extends readonly [infer First, unknown] ? First : V;

/** A {@link Queue} that checks fields and groups at compile time. */
export interface StrictQueue<in out T extends StrictTypes>
  extends
    Typed<T>,
    Pick<Queue<DescMessage>, "cancel" | "cancelById" | "counts" | "deleteSchedule"> {
  /** Publishes one message, and resolves when it is durable. */
  publish<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    message: Linked<V, T["message"]>,
    options?: PublishOptions,
  ): Promise<Published>;
  /** Queues one message for sending. The receipt's result may be awaited later. */
  submit<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    message: Linked<V, T["message"]>,
    options?: PublishOptions,
  ): Promise<Receipt>;
  /** Publishes many messages, and throws a BatchError if any of them fails. */
  publishAll<V extends Item<T["message"], PublishOptions>>(
    this: CheckMessage<Unpaired<V>, T>,
    messages: Iterable<Linked<V, T["message"]>>,
    options?: PublishOptions,
  ): Promise<Published[]>;
  /** Publishes all of the messages or none. */
  publishAtomic<V extends Item<T["message"], PublishOptions>>(
    this: CheckMessage<Unpaired<V>, T>,
    messages: Iterable<Linked<V, T["message"]>>,
    options?: PublishOptions,
  ): Promise<Published[]>;
  /** Publishes parts, and a message that follows when they have ended or the deadline passes. */
  publishParts<
    V extends Item<T["message"], PublishOptions>,
    Next extends StrictTypes,
    W extends Input<Next["message"]>,
  >(
    this: CheckMessage<Unpaired<V>, T> & CheckMessage<W, Next>,
    parts: Iterable<Linked<V, T["message"]>>,
    then: { queue: StrictQueue<Next>; message: Linked<W, Next["message"]> },
    options: InGroup<PartsOptions, T["group"]>,
  ): Promise<PublishedParts>;
  /** Returns a message's state, attempt and progress, and its result or error. */
  status(id: string, options?: InGroup<StatusOptions, T["group"]>): Promise<Status<T["result"]>>;
  /** Waits until a message is acknowledged, and resolves with its result if it has one. */
  wait(
    this: T["records"] extends false ? "wait needs keep_finished on this queue" : unknown,
    id: string,
    timeoutMs: Millis,
    options?: InGroup<StatusOptions, T["group"]>,
  ): Promise<T["result"] | undefined>;
  /** Opens a subscription. */
  consume(options?: InGroup<ConsumeOptions, T["group"]>): Subscription<T["body"]>;
  /** Pulls up to `max` messages, waiting up to `waitMs` for the first one. */
  fetch(options?: InGroup<FetchOptions, T["group"]>): Promise<Delivery<T["body"]>[]>;
  /** Iterates over the dead letters, oldest first. */
  deadLetters(
    filter?: InGroup<DeadLetterFilter, T["group"]>,
  ): AsyncGenerator<DeadLetter<T["message"]>, void, undefined>;
  /** Sends matching dead letters back to their groups, and resets their attempts. */
  redrive(filter?: InGroup<DeadLetterFilter, T["group"]>): Promise<RedriveResult>;
  /** Stops deliveries from the queue, or for one group or lane. */
  pause(options?: InGroup<PauseOptions, T["group"]>): Promise<void>;
  /** Ends the pause of exactly that queue, group or lane. */
  resume(options?: InGroup<ResumeOptions, T["group"]>): Promise<void>;
  /** Creates or replaces a schedule that publishes `body`. */
  upsertSchedule<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    name: string,
    body: Linked<V, T["message"]>,
    options: ScheduleInput,
  ): Promise<Schedule<T["message"]>>;
  // Keep this overload last: `Parameters<>` uses the last one, so an options type that a program
  // derives from this method stays assignable to `ScheduleOptions`.
  upsertSchedule<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    name: string,
    body: Linked<V, T["message"]>,
    options: ScheduleOptions,
  ): Promise<Schedule<T["message"]>>;
  /** Lists the queue's schedules. */
  schedules(): Promise<Schedule<T["message"]>[]>;
}

/** A strict queue whose handlers return results. */
export interface StrictResultQueue<in out T extends StrictTypes> extends StrictQueue<T> {
  /** Consumes the queue, and stores the handler's return value as the message's result. */
  process<V extends Processed<Input<T["result"]>>>(
    this: CheckResult<V, T>,
    handler: (
      message: Delivery<T["body"]>,
      cancellation: Cancellation,
    ) => LinkedReturn<V, T["result"]>,
    options?: InGroup<ConsumeOptions, T["group"]>,
  ): Promise<void>;
}

/** A service that checks the fields of requests and replies at compile time. */
export interface StrictService<in out T extends StrictTypes> extends Typed<T> {
  <V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    request: Linked<V, T["message"]>,
    options?: CallOptions,
  ): Promise<T["result"]>;
  /** Sends a request, and resolves with the reply. */
  call<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    request: Linked<V, T["message"]>,
    options?: CallOptions,
  ): Promise<T["result"]>;
  /** Replies to calls with the handler's return value. */
  serve<V extends Reply<T["result"]>>(
    this: CheckResult<V, T>,
    handler: (request: T["body"], context: CallContext) => LinkedReturn<V, T["result"]>,
    options?: ServeOptions,
  ): Responder<T["body"]>;
}

/** An outbox that checks fields at compile time. */
export interface StrictOutbox<in out T extends StrictTypes> {
  /** Inserts a message in the transaction, and resolves with its id. */
  publish<V extends Input<T["message"]>>(
    this: CheckMessage<V, T>,
    transaction: Transaction,
    message: Linked<V, T["message"]>,
    options?: OutboxOptions,
  ): Promise<string>;
  /** Inserts many messages with one statement, or none if one is refused. */
  publishAll<V extends Item<T["message"], OutboxOptions>>(
    this: CheckMessage<Unpaired<V>, T>,
    transaction: Transaction,
    messages: Iterable<Linked<V, T["message"]>>,
    options?: OutboxOptions,
  ): Promise<string[]>;
}
