// A queue with a contract: publishes and consumes typed messages over the untyped client.

import { fromBinary, isMessage } from "@bufbuild/protobuf";
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import type { Admin } from "./admin.js";
import type { Client, FetchOptions } from "./client.js";
import { type DeadLetter, type DeadLetterFilter, deadLetters } from "./dead_letters.js";
import { type Decode, type Delivery, raw } from "./delivery.js";
import { described } from "./descriptors.js";
import { DecodeError, QwerqError, invalid } from "./errors.js";
import type { Cancellation } from "./handlers.js";
import { Log } from "./log.js";
import { type Encode, encoder } from "./message_encoder.js";
import type { MessageInput } from "./message_input.js";
import { createNamed } from "./named_queue.js";
import { watched } from "./outbox.js";
import { type PartsOptions, type PublishedParts, publishSet } from "./parts.js";
import type { Published, PublishOptions } from "./publish.js";
import { type OutMessage, type Receipt, atIndex, refusalOf, withPlaces } from "./publisher.js";
import { type PauseOptions, type QueueCounts, type RedriveResult, type ResumeOptions, inspectQueue, redrive, setPaused } from "./queue_controls.js";
import { checkProtobufVersion } from "./protobuf_version.js";
import { decodeSubset, partsOf } from "./reads.js";
import type { Fingerprint } from "./request.js";
import { type Processed, type ResultWriter, returning } from "./results.js";
import { type Schedule, type ScheduleInput, type ScheduleOptions, Schedules } from "./schedules.js";
import type { Declared, Status, StatusOptions } from "./status.js";
import type { ConsumeOptions, Subscription } from "./subscription.js";
import type { Millis } from "./time.js";

/** What generated code says about a queue. */
export interface ContractInfo {
  /** The queue's name. */
  readonly queue: string;
  /** The contract's version at the time of generation; 0 when generated from files. */
  readonly version: number;
  /** SHA-256 of the contract, in hexadecimal; empty: not known, and the broker's active version judges. */
  readonly fingerprint: string;
  /** Whether the messages have fields with `debug_redact`. */
  readonly hasSecrets?: boolean;
  /** The fields that consumers read, see `ConsumeOptions`; absent: all. */
  readonly reads?: readonly string[];
  /** Whether the queue was generated with strict types. */
  readonly strict?: boolean;
}

/** A message of a batch: by itself, or together with its options, which come before those of the batch. */
export type BatchItem<D extends DescMessage> = MessageInput<D> | readonly [message: MessageInput<D>, options: PublishOptions];

/** A generated queue, strict or not. Services, routers and outboxes do not match. */
interface DeclaredQueue {
  readonly contract: ContractInfo;
  readonly fetch: unknown;
}

/** A queue whose messages are of the type that `D` describes. A `ResultQueue` knows the type of their results. */
export class Queue<D extends DescMessage, Result = unknown> {
  /** The contract that this was generated from. */
  readonly contract: ContractInfo;
  readonly #client: Client;
  readonly #schema: D;
  readonly #encode: Encode;
  readonly #fingerprint: Fingerprint;
  readonly #decodeResult: Decode<Result>;
  #log: Log | undefined;
  /** Creates a handle of the same class. */
  readonly #withContract: (contract: ContractInfo) => DeclaredQueue;

  /** @internal Use `makeQueue`. */
  constructor(
    client: Client,
    schema: D,
    contract: ContractInfo,
    decodeResult: Decode<unknown> = raw,
    withContract = (other: ContractInfo): DeclaredQueue => new Queue(client, schema, other),
    result?: DescMessage,
  ) {
    this.#withContract = withContract;
    this.#decodeResult = decodeResult as Decode<Result>;
    this.contract = contract;
    this.#client = client;
    this.#schema = schema;
    this.#encode = encoder(schema);
    this.#fingerprint = described(fingerprintBytes(contract), schema, result, contract.hasSecrets);
  }

  // These two are static, because a new instance method would break users' fakes and subclasses.

  /** Returns a handle with the contract of `declared` for the queue called `name`. This does not contact the broker; see `createNamed`. */
  static named<Q extends DeclaredQueue>(declared: Q, name: string): Q {
    return realQueue(declared).#withContract({ ...declared.contract, queue: name }) as Q;
  }

  /**
   * Creates the queue called `name` with the options, contract and groups that `declared` has on the broker. With `groups: false` it
   * gets no groups. Schedules are not copied.
   *
   * It is safe to call at every startup. An existing queue keeps its options and groups, and gets the active contract version. Throws
   * RefusedError if it has another mode (`queue-exists`), or if the version would break its contract (`schema-incompatible`).
   */
  static async createNamed(declared: DeclaredQueue, name: string, options: { groups?: boolean } = {}): Promise<void> {
    await createNamed(realQueue(declared).#client, declared.contract.queue, name, options.groups);
  }

  /** Publishes one message and resolves when it is durable. Waits for room in the client's window. */
  publish(message: MessageInput<D>, options?: PublishOptions): Promise<Published> {
    return watched(() => this.#client.publish(this.contract.queue, this.#encode(message), options, this.#fingerprint));
  }

  /** Hands one message in and resolves as soon as the window has room; the receipt's result may be awaited later. See `Client.submit`. */
  submit(message: MessageInput<D>, options?: PublishOptions): Promise<Receipt> {
    return watched(() => this.#client.submit(this.contract.queue, this.#encode(message), options, this.#fingerprint));
  }

  /**
   * Publishes many, and throws a BatchError unless all went well; it says what became of each. With an `idempotencyKey` for all, the first
   * message has it as it is, and the others add their place. `delayKey`, `uniqueKey` and `id` must be set for each message.
   */
  publishAll(messages: Iterable<BatchItem<D>>, options?: PublishOptions): Promise<Published[]> {
    return watched(() => this.#client.publishAll(this.contract.queue, this.#encoded(messages, options), this.#fingerprint));
  }

  /** Publishes all or none, in one frame. Throws the refusal of the first bad message. */
  publishAtomic(messages: Iterable<BatchItem<D>>, options?: PublishOptions): Promise<Published[]> {
    return watched(() => this.#client.publishAtomic(this.contract.queue, this.#encodedWhole(messages, options), this.#fingerprint));
  }

  /**
   * Publishes parts to this queue, and a message that follows once all of them are acknowledged. With `acceptFailures` it also follows
   * failed or missing parts, and counts them in `parts`. See `Client.publishParts`.
   */
  publishParts<F extends DescMessage>(
    parts: Iterable<BatchItem<D>>,
    then: { queue: Queue<F>; message: MessageInput<F> },
    options: PartsOptions,
  ): Promise<PublishedParts> {
    return watched(() => {
      const own = { queue: this.contract.queue, contract: this.#fingerprint, content: this.#encodedWhole(parts) };
      return publishSet(this.#client, own, then.queue.written(then.message), options);
    });
  }

  /** @internal For `publishParts` of another queue, which may be of another output. */
  written(message: MessageInput<D>): { queue: string; contract: Uint8Array; content: Uint8Array } {
    return { queue: this.contract.queue, contract: this.#fingerprint, content: this.#encode(message) };
  }

  /** Where the message with that id stands: its state, attempt and progress, and its result or error. See `Client.status`. */
  async status(id: string, options?: StatusOptions): Promise<Status<Result>> {
    return this.#client.status(this.contract.queue, id, { ...options, declared: this.#declared() }, this.#decodeResult);
  }

  /** Waits until the message is acknowledged, and resolves with its result if it has one. See `Client.wait` for what it throws. */
  async wait(id: string, timeoutMs: Millis, options?: StatusOptions): Promise<Result | undefined> {
    return this.#client.wait(this.contract.queue, id, timeoutMs, { ...options, declared: this.#declared() }, this.#decodeResult);
  }

  /** Removes the delayed message with that delay key, and says whether there was one. See `Client.cancel`. */
  async cancel(delayKey: string): Promise<boolean> {
    return this.#client.cancel(this.contract.queue, delayKey);
  }

  /** Removes the delayed message with that id, and says whether there was one. See `Client.cancel`. */
  async cancelById(id: string): Promise<boolean> {
    return this.#client.cancelById(this.contract.queue, id);
  }

  /** Opens a subscription: `for await (const message of queue.consume({ group: "billing" }))`. */
  consume(options: ConsumeOptions = {}): Subscription<MessageShape<D>> {
    const all = { ...this.#reads(), ...options };
    return this.#client.consume(this.contract.queue, all, this.#fingerprint, this.#deliveryDecoder(all.reads));
  }

  /** Pulls up to `max` messages, waiting up to `waitMs` for the first one. */
  fetch(options: FetchOptions = {}): Promise<Delivery<MessageShape<D>>[]> {
    const all = { ...this.#reads(), ...options };
    return this.#client.fetch(this.contract.queue, all, this.#fingerprint, this.#deliveryDecoder(all.reads));
  }

  /** The queue's dead letters, oldest first: `for await (const letter of queue.deadLetters({ group: "billing" }))`. */
  deadLetters(filter: DeadLetterFilter = {}): AsyncGenerator<DeadLetter<MessageShape<D>>, void, undefined> {
    const deadLetterPage: Admin["deadLetterPage"] = async (choice) => {
      const page = await this.#client.admin.deadLetterPage({ ...choice, ...this.#declared() });
      page.arrivals.forEach(({ warning }) => this.#warn(warning));
      return page;
    };
    return deadLetters({ deadLetterPage }, this.contract.queue, filter, decoder(this.#schema));
  }

  /** Sends matching dead letters back to their groups, and resets their attempts. */
  redrive(filter: DeadLetterFilter = {}): Promise<RedriveResult> {
    return redrive(this.#client, this.contract.queue, filter);
  }

  /** Stops deliveries from the queue, or for one group or lane. Publishing continues, and running handlers finish. */
  pause(options: PauseOptions = {}): Promise<void> {
    return setPaused(this.#client, this.contract.queue, true, options);
  }

  /** Ends the pause of exactly that queue, group or lane. */
  resume(options: ResumeOptions = {}): Promise<void> {
    return setPaused(this.#client, this.contract.queue, false, options);
  }

  /** Counts the queue's messages by state. */
  async counts(): Promise<QueueCounts> {
    return (await inspectQueue(this.#client, this.contract.queue)).counts;
  }

  /** Creates or replaces a schedule that publishes `body`. The next run moves only if the times change, so this is safe at every startup. */
  upsertSchedule(name: string, body: MessageInput<D>, options: ScheduleInput): Promise<Schedule<MessageShape<D>>>;
  // Keep this overload last: `Parameters<>` uses the last one, so an options type that a program
  // derives from this method stays assignable to `ScheduleOptions`.
  upsertSchedule(name: string, body: MessageInput<D>, options: ScheduleOptions): Promise<Schedule<MessageShape<D>>>;
  async upsertSchedule(name: string, body: MessageInput<D>, options: ScheduleInput): Promise<Schedule<MessageShape<D>>> {
    return this.#schedules().upsert(name, this.#encode(body), options);
  }

  /** Lists the queue's schedules. It makes one request per schedule. */
  schedules(): Promise<Schedule<MessageShape<D>>[]> {
    return this.#schedules().list();
  }

  /** Deletes a schedule, and returns whether it existed. */
  deleteSchedule(name: string): Promise<boolean> {
    return this.#schedules().delete(name);
  }

  #schedules(): Schedules<MessageShape<D>> {
    return new Schedules(this.#client, this.contract.queue, decoder(this.#schema), this.#fingerprint, (warning) => this.#warn(warning));
  }

  #declared(): Declared {
    return { contract: this.#fingerprint, descriptors: this.#fingerprint.descriptors };
  }

  /** Logs a warning from the broker once. */
  #warn(warning: string | undefined): void {
    this.#log ??= new Log(this.#client.logger);
    this.#log.warnFromBroker(this.contract.queue, warning);
  }

  #deliveryDecoder(reads: readonly string[] | undefined): Decode<MessageShape<D>> {
    return decoder(this.#schema, reads);
  }

  #reads(): { reads?: readonly string[] } {
    return this.contract.reads === undefined ? {} : { reads: this.contract.reads };
  }

  *#encoded(messages: Iterable<BatchItem<D>>, shared: PublishOptions = {}): Generator<OutMessage | QwerqError> {
    for (const item of withPlaces(messages, shared)) {
      if (item instanceof QwerqError) {
        yield item;
        continue;
      }
      const { message, options } = item;
      // A message is never an array.
      const [init, own] = (Array.isArray(message) ? message : [message, {}]) as readonly [MessageInput<D>, PublishOptions];
      let encoded: OutMessage | QwerqError;
      try {
        encoded = { payload: this.#encode(init), options: { ...options, ...own } };
      } catch (error) {
        encoded = refusalOf(error);
      }
      yield encoded;
    }
  }

  /** Like `#encoded`, for a batch that fails with one error. That error names its message's position. */
  #encodedWhole(messages: Iterable<BatchItem<D>>, shared?: PublishOptions): (OutMessage | QwerqError)[] {
    return [...this.#encoded(messages, shared)].map((item, index, { length }) => atIndex(item, index, length));
  }
}

/** A queue whose handlers return results of the type that `R` describes. */
export class ResultQueue<D extends DescMessage, R extends DescMessage> extends Queue<D, MessageShape<R>> {
  /** @internal For workers. */
  readonly results: ResultWriter<MessageInput<R>>;

  /** @internal Use `makeResultQueue`. */
  constructor(client: Client, schema: D, result: R, contract: ContractInfo) {
    super(client, schema, contract, decoder(result), (other) => new ResultQueue(client, schema, result, other), result);
    const encode = encoder(result);
    this.results = { contract: fingerprintBytes(contract), encode: (value) => encode(checkType(result, value)), fits: (value) => looksLike(result, value) };
  }

  /** As `consume(options).forEach(handler)`, and what the handler returns is the message's result. A worker has `process` too. */
  async process(
    handler: (message: Delivery<MessageShape<D>>, cancellation: Cancellation) => Processed<MessageInput<R>>,
    options?: ConsumeOptions,
  ): Promise<void> {
    return this.consume({ ...options, returnsResults: true }).forEach(returning(handler, this.results));
  }
}

/**
 * Returns `queue` as a `Queue`, so that its private fields can be read. That works for a `StrictQueue` too.
 * Throws for a test double or a queue from another generated client, because they lack those fields.
 */
function realQueue(queue: DeclaredQueue): Queue<DescMessage> {
  if (!(queue instanceof Queue)) {
    throw invalid("the declared queue must come from the same generated client as `Queue`");
  }
  return queue;
}

/** Refuses a message of another type, from which the encoder would take the fields with matching names. */
function checkType(schema: DescMessage, value: unknown): unknown {
  if (isMessage(value) && value.$typeName !== schema.typeName) {
    throw invalid(`it is a ${value.$typeName}; return a ${schema.typeName}`);
  }
  return value;
}

/** Whether it is such a message, or has some of its fields and nothing else. */
function looksLike(schema: DescMessage, value: unknown): boolean {
  const keys = typeof value === "object" && value !== null ? Object.keys(value) : [];
  return isMessage(value, schema) || (keys.length > 0 && keys.every((key) => schema.members.some(({ localName }) => localName === key)));
}

/** What generated code makes a member of whose contract has a result. */
export function makeResultQueue<D extends DescMessage, R extends DescMessage>(client: Client, schema: D, result: R, contract: ContractInfo): ResultQueue<D, R> {
  return new ResultQueue(client, schema, result, contract);
}

/** What generated code makes its members of. */
export function makeQueue<D extends DescMessage>(client: Client, schema: D, contract: ContractInfo): Queue<D> {
  return new Queue(client, schema, contract);
}

/** Turns payloads into messages, with the fields that `reads` names or with all; what is none throws a DecodeError. */
export function decoder<D extends DescMessage>(schema: D, reads?: readonly string[]): Decode<MessageShape<D>> {
  checkProtobufVersion();
  const parts = partsOf(schema, reads);
  return (payload, what) => {
    try {
      return parts === undefined ? fromBinary(schema, payload) : decodeSubset(schema, payload, parts);
    } catch (cause) {
      throw new DecodeError(what, schema.typeName, cause);
    }
  };
}

/** The fingerprint as the wire has it. */
export function fingerprintBytes({ fingerprint }: ContractInfo): Uint8Array {
  return Uint8Array.from(fingerprint.match(/../g) ?? [], (digits) => Number.parseInt(digits, 16));
}
