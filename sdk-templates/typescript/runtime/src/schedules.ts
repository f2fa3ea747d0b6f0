// Creates, lists and deletes the schedules of a typed queue.

import type { Client } from "./client.js";
import type { Decode } from "./delivery.js";
import { checkOptionNames, millis } from "./encode.js";
import { invalid, ignoreCode } from "./errors.js";
import { checkFlowOptions } from "./flow_control.js";
import * as Opcode from "./opcode.js";
import { type HeadersInit, wireHeaders } from "./publish.js";
import type { Fingerprint } from "./request.js";
import type { Millis } from "./time.js";
import {
  DoneSchema,
  type ScheduleInfo,
  ScheduleInfoSchema,
  ScheduleListResponseSchema,
  ScheduleListSchema,
  ScheduleNameSchema,
  ScheduleSetSchema,
  type ScheduleTime,
} from "./wire_management_pb.js";

/** When and how a schedule publishes. Set exactly one of `cron` and `everyMs`. */
export interface ScheduleOptions {
  /** A cron expression with five fields, or a name such as `@daily`. */
  cron?: string;
  /** An interval of at least one second. */
  everyMs?: Millis;
  /** The time zone of `cron`, such as `Europe/Berlin`. Defaults to UTC. */
  tz?: string;
  /** Which missed runs are published late. Defaults to `last`. */
  missed?: "last" | "all";
  /** The upper bound of a fixed delay that is added to every run. */
  jitterMs?: Millis;
  /** The headers of each message. */
  headers?: HeadersInit;
  /** Defaults to the schedule's name, so that runs do not overlap. Use `""` for no key. */
  orderingKey?: string;
  /** The lane of each message. */
  lane?: string;
  /** The priority of each message, from 0 to 9. */
  priority?: number;
  /** How long after its scheduled time a message expires. Defaults to the queue's `message_ttl`. */
  ttlMs?: Millis;
}

/** {@link ScheduleOptions} that may be `undefined`, so that a {@link Schedule} can be passed. */
export type ScheduleInput = { [Name in keyof ScheduleOptions]?: ScheduleOptions[Name] | undefined };

/** The message options of a schedule, as the protocol has them. */
interface WireMessage {
  payload: Uint8Array;
  headers: readonly { name: string; value: string }[];
  orderingKey?: string | undefined;
  lane?: string | undefined;
  priority?: number | undefined;
  ttlMs?: bigint | undefined;
}

const NO_MESSAGE: WireMessage = { payload: new Uint8Array(0), headers: [] };

/**
 * A schedule that publishes a message of type `T`. To change a part of it and keep the rest, pass
 * `{ ...schedule, tz }` as the options of `upsertSchedule`.
 */
export interface Schedule<T> {
  readonly name: string;
  /** The message. Reading it throws a DecodeError if it does not match the contract. */
  readonly body: T;
  /** The cron expression, or `undefined` for an interval. */
  readonly cron: string | undefined;
  /** The interval, or `undefined` for a cron expression. */
  readonly everyMs: number | undefined;
  readonly tz: string;
  readonly paused: boolean;
  /** The time of the next run, or `undefined` while the schedule is paused. */
  readonly nextRun: Date | undefined;
  /** The scheduled time of the latest run, if there was one. */
  readonly lastRun: Date | undefined;
  /** Whether `upsertSchedule` has set it. `apply --prune` keeps such schedules. */
  readonly fromCode: boolean;
  /** Which missed runs are published late. This and the following are absent at their defaults. */
  readonly missed?: "last" | "all";
  /** The upper bound of the delay that is added to every run. */
  readonly jitterMs?: number;
  /** The headers of each message. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The ordering key of each message, unless it is the schedule's name. `""` means no key. */
  readonly orderingKey?: string;
  /** The lane of each message. */
  readonly lane?: string;
  /** The priority of each message. */
  readonly priority?: number;
  /** How long after its scheduled time a message expires. 0 means never. */
  readonly ttlMs?: number;
}

/** A {@link Schedule} can be passed as options, so its other fields are accepted too. */
const OPTION_NAMES: Record<keyof ScheduleOptions | keyof Schedule<unknown>, true> = {
  cron: true,
  everyMs: true,
  tz: true,
  missed: true,
  jitterMs: true,
  headers: true,
  orderingKey: true,
  lane: true,
  priority: true,
  ttlMs: true,
  name: true,
  body: true,
  paused: true,
  nextRun: true,
  lastRun: true,
  fromCode: true,
};

/** The schedules of one queue. */
export class Schedules<T> {
  readonly #client: Client;
  readonly #queue: string;
  readonly #decode: Decode<T>;
  readonly #contract: Fingerprint;
  readonly #warn: (warning: string) => void;

  constructor(
    client: Client,
    queue: string,
    decode: Decode<T>,
    contract: Uint8Array,
    warn: (warning: string) => void,
  ) {
    this.#client = client;
    this.#queue = queue;
    this.#decode = decode;
    this.#contract = contract;
    this.#warn = warn;
  }

  async upsert(name: string, payload: Uint8Array, options: ScheduleInput): Promise<Schedule<T>> {
    checkOptionNames("a schedule", options, OPTION_NAMES);
    const { cron, everyMs, tz, missed, jitterMs, headers, orderingKey, lane, priority, ttlMs } =
      options;
    if ((cron === undefined) === (everyMs === undefined)) {
      throw invalid("a schedule needs exactly one of cron and everyMs");
    }
    checkFlowOptions({ orderingKey, lane, priority } as ScheduleOptions);

    const schedule = {
      queue: this.#queue,
      name,
      cron,
      everyMs: millis("everyMs", everyMs),
      tz,
      missed,
      jitterMs: millis("jitterMs", jitterMs),
      payload,
      headers: wireHeaders(headers),
      orderingKey,
      lane,
      priority,
      ttlMs: millis("ttlMs", ttlMs),
      replacesHeaders: true,
      fromCode: true,
      contract: this.#contract,
      descriptors: this.#contract.descriptors,
    };
    const info = await this.#client.request(
      Opcode.ScheduleCreate,
      ScheduleSetSchema,
      schedule,
      Opcode.ScheduleInfoResponse,
      ScheduleInfoSchema,
      true,
    );
    return this.#schedule(info, schedule);
  }

  async list(): Promise<Schedule<T>[]> {
    const schedules: Schedule<T>[] = [];
    // The list lacks the bodies. A schedule may be deleted before its body is requested.
    for (const name of await this.#names()) {
      const info = await this.#client
        .request(
          Opcode.ScheduleInfo,
          ScheduleNameSchema,
          { queue: this.#queue, name, contract: this.#contract },
          Opcode.ScheduleInfoResponse,
          ScheduleInfoSchema,
          true,
        )
        .catch(ignoreCode("schedule-not-found"));
      if (info !== undefined) {
        schedules.push(this.#schedule(info, info.message ?? NO_MESSAGE));
      }
    }
    return schedules;
  }

  async delete(name: string): Promise<boolean> {
    const done = await this.#client
      .request(
        Opcode.ScheduleDelete,
        ScheduleNameSchema,
        { queue: this.#queue, name },
        Opcode.Done,
        DoneSchema,
        false,
      )
      .catch(ignoreCode("schedule-not-found"));
    return done !== undefined;
  }

  async #names(): Promise<string[]> {
    const names: string[] = [];
    let after = "";
    do {
      const page = await this.#client.request(
        Opcode.ScheduleList,
        ScheduleListSchema,
        { queue: this.#queue, after },
        Opcode.ScheduleListResponse,
        ScheduleListResponseSchema,
        true,
      );
      names.push(...page.schedules.map(({ name }) => name));
      after = page.next;
    } while (after !== "");
    return names;
  }

  #schedule(info: ScheduleInfo, message: WireMessage): Schedule<T> {
    const { payload, headers, orderingKey = info.name, lane = "", priority, ttlMs } = message;
    this.#warn(info.contractWarning);
    const decode = this.#decode;
    let body: T | undefined;
    return {
      name: info.name,
      // Decoded on demand, so that one outdated body does not hide the other schedules.
      get body(): T {
        return (body ??= decode(payload, `the body of schedule ${info.name}`));
      },
      cron: info.cron || undefined,
      everyMs: Number(info.everyMs) || undefined,
      tz: info.tz,
      paused: info.paused,
      nextRun: toDate(info.next[0]),
      lastRun: toDate(info.lastRun?.scheduledFor),
      fromCode: info.fromCode,
      ...(info.missed === "all" && { missed: info.missed }),
      ...(info.jitterMs > 0n && { jitterMs: Number(info.jitterMs) }),
      ...(headers.length > 0 && {
        headers: Object.fromEntries(headers.map(({ name, value }) => [name, value])),
      }),
      ...(orderingKey !== info.name && { orderingKey }),
      ...(lane !== "" && { lane }),
      ...(priority !== undefined && { priority }),
      ...(ttlMs !== undefined && { ttlMs: Number(ttlMs) }),
    };
  }
}

function toDate(time: ScheduleTime | undefined): Date | undefined {
  return time && new Date(Number(time.atMs));
}
