// The pauses, counts and schedules of the test broker. Schedules are stored, but never run.

import { create, fromBinary } from "@bufbuild/protobuf";

import { encode } from "./encode.js";
import { RefusedError } from "./errors.js";
import type { MemoryQueue } from "./memory_queue.js";
import * as Opcode from "./opcode.js";
import {
  ControlSchema,
  ControlsSchema,
  QueueInfoSchema,
  QueueNameSchema,
  type ScheduleInfo,
  ScheduleInfoSchema,
  ScheduleListResponseSchema,
  ScheduleListSchema,
  ScheduleNameSchema,
  ScheduleSetSchema,
} from "./wire_management_pb.js";

const UNSUPPORTED = 1015;
const SCHEDULE_NOT_FOUND = 1031;

const EMPTY = new Uint8Array(0);

type Reply = readonly [opcode: number, payload: Uint8Array];
type Handler = (payload: Uint8Array) => Reply;

/** Answers management requests. */
export class Management {
  readonly #queue: (name: string) => MemoryQueue;
  /** By `QUEUE NAME`. */
  readonly #schedules = new Map<string, ScheduleInfo>();

  /** The handler of each opcode. It returns the reply or throws a `RefusedError`. */
  readonly handlers: ReadonlyMap<number, Handler> = new Map<number, Handler>([
    [Opcode.Control, (payload) => this.#control(payload)],
    [Opcode.ControlsGet, (payload) => this.#controls(payload)],
    [Opcode.QueueInfo, (payload) => this.#queueInfo(payload)],
    [Opcode.ScheduleCreate, (payload) => this.#upsertSchedule(payload)],
    [Opcode.ScheduleInfo, (payload) => scheduleReply(this.#findSchedule(payload).schedule)],
    [Opcode.ScheduleList, (payload) => this.#listSchedules(payload)],
    [Opcode.ScheduleDelete, (payload) => this.#deleteSchedule(payload)],
  ]);

  constructor(queue: (name: string) => MemoryQueue) {
    this.#queue = queue;
  }

  #control(payload: Uint8Array): Reply {
    const { queue, group, lane, change } = fromBinary(ControlSchema, payload);
    if (change.case !== "pause" && change.case !== "resume") {
      const text = "the test broker cannot change options";
      throw new RefusedError("unsupported", text, { number: UNSUPPORTED });
    }
    this.#queue(queue).setPaused(group, lane, change.case === "pause");
    return [Opcode.Controlled, EMPTY];
  }

  #controls(payload: Uint8Array): Reply {
    const { name } = fromBinary(QueueNameSchema, payload);
    const pause = this.#queue(name).isPaused ? {} : undefined;
    return [Opcode.Controls, encode(ControlsSchema, { pause })];
  }

  #queueInfo(payload: Uint8Array): Reply {
    const { name } = fromBinary(QueueNameSchema, payload);
    const { ready, delayed, backingOff, inFlight } = this.#queue(name).counts();
    const dead = name.endsWith(".dlq") ? this.#queue(name.replace(/\.dlq$/, "")).counts().dead : 0;
    const info = {
      name,
      depth: BigInt(ready + delayed + backingOff + inFlight + dead),
      ready: BigInt(ready),
      delayed: BigInt(delayed),
      backingOff: BigInt(backingOff),
      inFlight: BigInt(inFlight),
    };
    return [Opcode.QueueInfoResponse, encode(QueueInfoSchema, info)];
  }

  #upsertSchedule(payload: Uint8Array): Reply {
    const request = fromBinary(ScheduleSetSchema, payload);
    const { queue, name, cron = "", everyMs = 0n, tz = "UTC", fromCode } = request;
    const { missed = "last", jitterMs = 0n, priority, ttlMs } = request;
    const message = {
      payload: request.payload ?? EMPTY,
      headers: request.headers,
      orderingKey: request.orderingKey ?? name,
      lane: request.lane ?? "",
      ...(priority !== undefined && { priority }),
      ...(ttlMs !== undefined && { ttlMs }),
    };
    const times = { cron, everyMs, tz, missed, jitterMs };
    const schedule = create(ScheduleInfoSchema, { name, ...times, fromCode, message });
    this.#schedules.set(`${queue} ${name}`, schedule);
    return scheduleReply(schedule);
  }

  #listSchedules(payload: Uint8Array): Reply {
    const { queue } = fromBinary(ScheduleListSchema, payload);
    const schedules = [...this.#schedules]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .filter(([key]) => key.startsWith(`${queue} `))
      .map(([, schedule]) => schedule);
    return [Opcode.ScheduleListResponse, encode(ScheduleListResponseSchema, { schedules })];
  }

  #deleteSchedule(payload: Uint8Array): Reply {
    this.#schedules.delete(this.#findSchedule(payload).key);
    return [Opcode.Done, EMPTY];
  }

  #findSchedule(payload: Uint8Array): { key: string; schedule: ScheduleInfo } {
    const { queue, name } = fromBinary(ScheduleNameSchema, payload);
    const key = `${queue} ${name}`;
    const schedule = this.#schedules.get(key);
    if (schedule === undefined) {
      const text = `queue ${queue} has no schedule ${name}`;
      throw new RefusedError("schedule-not-found", text, { number: SCHEDULE_NOT_FOUND });
    }
    return { key, schedule };
  }
}

function scheduleReply(schedule: ScheduleInfo): Reply {
  return [Opcode.ScheduleInfoResponse, encode(ScheduleInfoSchema, schedule)];
}
