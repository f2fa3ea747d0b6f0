// Pauses and resumes a queue, counts its messages and redrives its dead letters. These are methods
// of the typed queue, so a bundle with only the untyped client does not include them.

import type { DeadLetterChoice } from "./admin.js";
import type { Client } from "./client.js";
import { type DeadLetterFilter, choiceOf } from "./dead_letters.js";
import { millis } from "./encode.js";
import { type QwerqError, fromWire, invalid, ignoreCode } from "./errors.js";
import * as Opcode from "./opcode.js";
import type { Millis } from "./time.js";
import {
  ControlSchema,
  ControlledSchema,
  ControlsSchema,
  type QueueInfo,
  QueueInfoSchema,
  QueueNameSchema,
} from "./wire_management_pb.js";

/** Selects the deliveries that a pause applies to. */
export interface ResumeOptions {
  /** The consumer group. Defaults to all groups. */
  group?: string;
  /** The lane, or `""` for the unnamed lane. Defaults to all lanes. */
  lane?: string;
}

/** Selects the deliveries to pause, and for how long. */
export interface PauseOptions extends ResumeOptions {
  /** The length of the pause. By default it lasts until `resume`. */
  forMs?: Millis;
}

/** The number of a queue's messages in each state. */
export interface QueueCounts {
  /** Messages that could be delivered now. */
  readonly ready: number;
  /** Messages that are not due yet. */
  readonly delayed: number;
  /** Messages leased to consumers. */
  readonly inFlight: number;
  /** Messages that wait for their next attempt. */
  readonly backingOff: number;
  /** Messages in the dead letter queue. */
  readonly dead: number;
  /** Whether the whole queue is paused. */
  readonly paused: boolean;
}

/** Starts or ends a pause. */
export async function setPaused(
  client: Client,
  queue: string,
  isPaused: boolean,
  options: PauseOptions,
): Promise<void> {
  // `pause("billing")` must not pause all groups.
  if (typeof options !== "object") {
    throw invalid(`the options are a ${typeof options}; use an object, such as { group }`);
  }

  const { group, lane, forMs } = options;
  const change = isPaused
    ? ({ case: "pause", value: { forMs: millis("forMs", forMs) } } as const)
    : ({ case: "resume", value: true } as const);
  await client.request(
    Opcode.Control,
    ControlSchema,
    { queue, group, lane, change },
    Opcode.Controlled,
    ControlledSchema,
    true,
  );
}

/** Counts the messages of a queue and of its dead letter queue. */
export async function inspectQueue(
  client: Client,
  name: string,
): Promise<{ name: string; deadLetterQueue: string; counts: QueueCounts }> {
  const info = await queueInfo(client, name);
  const controls = await client.request(
    Opcode.ControlsGet,
    QueueNameSchema,
    { name },
    Opcode.Controls,
    ControlsSchema,
    true,
  );
  // The broker reports the default as "none".
  const configured = info.options?.deadLetterQueue || "none";
  const deadLetterQueue = configured === "none" ? `${name}.dlq` : configured;
  const dead = name.endsWith(".dlq")
    ? undefined
    : await queueInfo(client, deadLetterQueue).catch(ignoreCode("queue-not-found"));

  const counts = {
    ready: Number(info.ready),
    delayed: Number(info.delayed),
    inFlight: Number(info.inFlight),
    backingOff: Number(info.backingOff),
    dead: Number(dead?.depth ?? 0),
    paused: controls.pause !== undefined,
  };
  return { name, deadLetterQueue, counts };
}

function queueInfo(client: Client, name: string): Promise<QueueInfo> {
  return client.request(
    Opcode.QueueInfo,
    QueueNameSchema,
    { name },
    Opcode.QueueInfoResponse,
    QueueInfoSchema,
    true,
  );
}

/** The outcome of a redrive. */
export interface RedriveResult {
  /** The number of dead letters that were sent back. */
  readonly redriven: number;
  /** The number that the queue refused, for example because it is full. They stay dead letters. */
  readonly refused: number;
  /** The error for the first refused dead letter. */
  readonly refusal: QwerqError | undefined;
}

/** Redrives all matching dead letters, which may take several requests. */
export async function redrive(
  client: Client,
  queue: string,
  filter: DeadLetterFilter,
): Promise<RedriveResult> {
  const choice = choiceOf(queue, filter);
  let redriven = 0;
  let refused = 0;
  let refusal: QwerqError | undefined;

  let fromSeq: bigint | undefined = 0n;
  while (fromSeq !== undefined) {
    const letters = { ...choice, fromSeq } as DeadLetterChoice;
    const page = await client.admin.redrive({ letters });
    redriven += Number(page.redriven);
    refused += Number(page.refused);
    refusal ??= page.refusal && fromWire(page.refusal);
    fromSeq = page.nextSeq;
  }
  return { redriven, refused, refusal };
}
