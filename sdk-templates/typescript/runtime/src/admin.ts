// What operators' tools ask for: queues, groups, schemas, dead letters. Answers are the protocol's own messages.

import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";

import type { Arrival } from "./delivery_decoder.js";
import { DeadLetter } from "./dead_letters.js";
import { StoredMessage, raw } from "./delivery.js";
import { type Fields, checkFieldNames, millis } from "./encode.js";
import type { Log } from "./log.js";
import * as Opcode from "./opcode.js";
import { type TemporalDuration, isDuration } from "./time.js";
import { type StartAt, wireStartAt } from "./subscription.js";
import {
  CommitOffsetSchema,
  type DeadLettersSchema as DeadLettersDescriptor,
  DeadLettersSchema,
  type Delivered,
  DoneSchema,
  ExplainSchema,
  ExplainedSchema,
  type Explanation,
  FetchedSchema,
  GroupRequestSchema,
  PeekSchema,
  PurgedSchema,
  QueueCreateSchema,
  type QueueInfo,
  QueueInfoSchema,
  QueueListResponseSchema,
  QueueListSchema,
  QueueNameSchema,
  type QueueOptionsSchema,
  QueueUpdateSchema,
  RedriveSchema,
  type Redriven,
  RedrivenSchema,
  type SchemaClient,
  SchemaClientsSchema,
  SchemaGetSchema,
  SchemaListResponseSchema,
  SchemaListSchema,
  type SchemaRegisterSchema as SchemaRegisterDescriptor,
  SchemaRegisterSchema,
  type SchemaResponse,
  SchemaResponseSchema,
  SchemaSelectSchema,
  type SchemaVersion,
} from "./wire_pb.js";

/** Which dead letters; what is not set does not narrow the choice. */
export type DeadLetterChoice = MessageInitShape<typeof DeadLettersDescriptor>;

/** A queue's options; what is absent is the broker's default, or stays. */
export type QueueOptionsInit = MessageInitShape<typeof QueueOptionsSchema>;

type QueueOptions = MessageShape<typeof QueueOptionsSchema>;

/** A queue's options, whose durations may be a `Temporal.Duration`. */
type QueueOptionsInput = QueueOptionsInit | { [K in keyof QueueOptions]?: QueueOptions[K] | (K extends `${string}Ms` ? TemporalDuration : never) };

function wireOptions(options: QueueOptionsInput): QueueOptionsInit {
  const durations = Object.entries(options).filter(([name, value]) => name.endsWith("Ms") && isDuration(value));
  const converted = durations.map(([name, value]) => [name, millis(name, value as TemporalDuration)]);
  return { ...options, ...Object.fromEntries(converted) } as QueueOptionsInit;
}

type Ask = <I extends DescMessage, O extends DescMessage>(
  opcode: number,
  schema: I,
  message: Fields<I>,
  expect: number,
  reply: O,
  safe: boolean,
) => Promise<MessageShape<O>>;

/** Requests about queues as a whole. Each throws RefusedError when the broker says no. */
export class Admin {
  readonly #ask: Ask;
  readonly #log: Log | undefined;

  /** @internal */
  constructor(ask: Ask, log?: Log) {
    this.#ask = async (opcode, schema, message, expect, reply, safe) => {
      checkFieldNames(schema, message);
      return ask(opcode, schema, message, expect, reply, safe);
    };
    this.#log = log;
  }

  /** Creates a queue. One that exists with the same options is not an error. */
  async createQueue(name: string, options: QueueOptionsInput = {}): Promise<QueueInfo> {
    return this.#ask(Opcode.QueueCreate, QueueCreateSchema, { name, options: wireOptions(options) }, Opcode.QueueInfoResponse, QueueInfoSchema, true);
  }

  /** Changes options. A change that would delete or strand stored data fails with `harmful-change`, unless `force` is set. */
  async updateQueue(name: string, options: QueueOptionsInput, force = false): Promise<QueueInfo> {
    const update = { name, options: wireOptions(options), refusesHarm: !force };
    return this.#ask(Opcode.QueueUpdate, QueueUpdateSchema, update, Opcode.QueueInfoResponse, QueueInfoSchema, true);
  }

  /** Deletes a queue with everything in it. */
  async deleteQueue(name: string): Promise<void> {
    await this.#ask(Opcode.QueueDelete, QueueNameSchema, { name }, Opcode.Done, DoneSchema, false);
  }

  /** A queue's options, counters and groups. */
  queueInfo(name: string): Promise<QueueInfo> {
    return this.#ask(Opcode.QueueInfo, QueueNameSchema, { name }, Opcode.QueueInfoResponse, QueueInfoSchema, true);
  }

  /** All queues, by name. */
  async listQueues(): Promise<QueueInfo[]> {
    const queues: QueueInfo[] = [];
    for (let after = ""; ; ) {
      const list = await this.#ask(Opcode.QueueList, QueueListSchema, { after }, Opcode.QueueListResponse, QueueListResponseSchema, true);
      queues.push(...list.queues);
      if (list.next === "") {
        return queues;
      }
      after = list.next;
    }
  }

  /** Removes all messages; resolves with how many. */
  async purge(name: string): Promise<bigint> {
    const purged = await this.#ask(Opcode.QueuePurge, QueueNameSchema, { name }, Opcode.QueuePurged, PurgedSchema, false);
    return purged.messages;
  }

  /** Creates a consumer group. */
  async createGroup(queue: string, group: string, startAt: StartAt = "beginning"): Promise<void> {
    const request = { queue, group, startAt: wireStartAt(startAt) };
    await this.#ask(Opcode.GroupCreate, GroupRequestSchema, request, Opcode.Done, DoneSchema, false);
  }

  /** Deletes a consumer group and its progress. */
  async deleteGroup(queue: string, group: string): Promise<void> {
    await this.#ask(Opcode.GroupDelete, GroupRequestSchema, { queue, group }, Opcode.Done, DoneSchema, false);
  }

  /** Moves a group; its leases, attempts and key locks end. */
  async seek(queue: string, group: string, startAt: StartAt): Promise<void> {
    const request = { queue, group, startAt: wireStartAt(startAt) };
    const done = await this.#ask(Opcode.Seek, GroupRequestSchema, request, Opcode.Done, DoneSchema, true);
    for (const warning of done.warnings) {
      this.#log?.warnFromBroker(queue, warning);
    }
  }

  /** Streams: settles everything up to and including an offset. */
  async commitOffset(queue: string, group: string, offset: bigint | number): Promise<void> {
    const request = { queue, group, offset: BigInt(offset) };
    await this.#ask(Opcode.CommitOffset, CommitOffsetSchema, request, Opcode.Done, DoneSchema, true);
  }

  /** Reads stored messages without leasing them. */
  async peek(queue: string, fromSeq: bigint | number = 0, max = 1): Promise<StoredMessage<Uint8Array>[]> {
    const request = { queue, fromSeq: BigInt(fromSeq), max };
    const fetched = await this.#ask(Opcode.Peek, PeekSchema, request, Opcode.Fetched, FetchedSchema, true);
    return fetched.messages.map((message) => new StoredMessage(queue, arrivalOf(message), raw));
  }

  /** Why a message, an ordering key or a group does not move. */
  async explain(about: MessageInitShape<typeof ExplainSchema>): Promise<Explanation[]> {
    const explained = await this.#ask(Opcode.Explain, ExplainSchema, about, Opcode.Explained, ExplainedSchema, true);
    return explained.explanations;
  }

  /** Dead letters of a queue, and where to go on (`fromSeq`) if there may be more. */
  async deadLetters(choice: DeadLetterChoice): Promise<{ letters: DeadLetter<Uint8Array>[]; nextSeq: bigint | undefined }> {
    const { arrivals, nextSeq } = await this.deadLetterPage(choice);
    return { letters: arrivals.map((arrival) => new DeadLetter(`${choice.queue ?? ""}.dlq`, arrival, raw)), nextSeq };
  }

  /** @internal */
  async deadLetterPage(choice: Fields<typeof DeadLettersSchema>): Promise<{ arrivals: Arrival[]; nextSeq: bigint | undefined }> {
    const fetched = await this.#ask(Opcode.DeadLetters, DeadLettersSchema, choice, Opcode.Fetched, FetchedSchema, true);
    return { arrivals: fetched.messages.map(arrivalOf), nextSeq: fetched.nextSeq };
  }

  /** Sends dead letters back to their group, or elsewhere. */
  async redrive(request: MessageInitShape<typeof RedriveSchema>): Promise<Redriven> {
    const redriven = await this.#ask(Opcode.Redrive, RedriveSchema, request, Opcode.Redriven, RedrivenSchema, false);
    for (const warning of redriven.warnings) {
      this.#log?.warnFromBroker(request.letters?.queue ?? "", warning);
    }
    return redriven;
  }

  /** Removes dead letters; resolves with how many, and where to go on if there may be more. */
  async purgeDeadLetters(choice: DeadLetterChoice): Promise<{ messages: bigint; nextSeq: bigint | undefined }> {
    const { messages, nextSeq } = await this.#ask(
      Opcode.DeadLettersPurge,
      DeadLettersSchema,
      choice,
      Opcode.QueuePurged,
      PurgedSchema,
      false,
    );
    return { messages, nextSeq };
  }

  /**
   * Registers a contract. Known content becomes active again. The broker applies only the queue's compatibility rule, which suits
   * a program that registers its own contract at startup. With `compatibilityFor: "everybody"` it also refuses harms.
   */
  registerSchema(schema: MessageInitShape<typeof SchemaRegisterDescriptor>): Promise<SchemaResponse> {
    return this.#ask(Opcode.SchemaRegister, SchemaRegisterSchema, schema, Opcode.SchemaResponse, SchemaResponseSchema, true);
  }

  /** A queue's contract, with its descriptors; without a version the active one. */
  schema(queue: string, version = 0): Promise<SchemaResponse> {
    return this.#ask(Opcode.SchemaGet, SchemaGetSchema, { queue, version }, Opcode.SchemaResponse, SchemaResponseSchema, true);
  }

  /** Makes a version active. The broker refuses one that breaks the compatibility rule or does harm, unless `force` is set. */
  activateSchema(queue: string, version: number, force = false): Promise<SchemaResponse> {
    const select = { queue, version, force, compatibilityFor: "everybody" };
    return this.#ask(Opcode.SchemaActivate, SchemaSelectSchema, select, Opcode.SchemaResponse, SchemaResponseSchema, true);
  }

  /** Has the publishers of a version refused. */
  retireSchema(queue: string, version: number): Promise<SchemaResponse> {
    return this.#ask(Opcode.SchemaRetire, SchemaSelectSchema, { queue, version }, Opcode.SchemaResponse, SchemaResponseSchema, true);
  }

  /** Takes a queue's contract away. */
  async deleteSchema(queue: string): Promise<void> {
    await this.#ask(Opcode.SchemaDelete, QueueNameSchema, { name: queue }, Opcode.Done, DoneSchema, false);
  }

  /** Who publishes to a queue and consumes from it, and by which version of its contract. */
  async schemaClients(queue: string): Promise<SchemaClient[]> {
    const clients = await this.#ask(
      Opcode.SchemaClients,
      QueueNameSchema,
      { name: queue },
      Opcode.SchemaClientsResponse,
      SchemaClientsSchema,
      true,
    );
    return clients.clients;
  }

  /** The active contracts of all queues, or every version, or one queue's. */
  async listSchemas(choice: MessageInitShape<typeof SchemaListSchema> = {}): Promise<SchemaVersion[]> {
    const list = await this.#ask(Opcode.SchemaList, SchemaListSchema, choice, Opcode.SchemaListResponse, SchemaListResponseSchema, true);
    return list.versions;
  }
}

function arrivalOf(delivered: Delivered): Arrival {
  const { leaseMs, publishedAtMs } = delivered;
  return { ...delivered, leaseMs: Number(leaseMs), publishedAtMs: Number(publishedAtMs) };
}
