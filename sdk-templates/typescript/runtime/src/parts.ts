// A set of parts, and the message that follows when all have ended. wire.proto has the rules, at `Parts`.

import type { Client } from "./client.js";
import { QwerqError } from "./errors.js";
import type { Published, PublishOptions } from "./publish.js";
import type { OutMessage } from "./publisher.js";
import type { Millis } from "./time.js";

/** What a delayed message waits for. */
export interface Parts {
  /** How many parts there are, at most 100,000. With 0 the message is due at once. */
  readonly count: number;
  /** The group that ends the parts. Absent: the oldest group of their queue. */
  readonly group?: string | undefined;
  /** Deliver the message only if every part is acknowledged, and otherwise make it a dead letter. Default: true. */
  readonly requireSuccess?: boolean | undefined;
}

/** Which part a message is, and of which set. */
export interface Part {
  /** The queue of the waiting message. Absent: the part's own queue. */
  readonly queue?: string;
  /** The delay key of the waiting message. */
  readonly delayKey: string;
  /** From 0. */
  readonly index: number;
  /** The id of the waiting message. Absent: whichever has the delay key now. */
  readonly id?: string;
}

/** How the parts had ended when their message fell due. */
export interface PartCounts {
  readonly count: number;
  readonly acknowledged: number;
  /** They became dead letters, were dropped, or expired. */
  readonly failed: number;
  /** They had not ended at the deadline. */
  readonly missing: number;
}

/** The options of a set, and of the message that follows it. `idempotencyKey` and `signal` also hold for the parts. */
export interface PartsOptions extends Omit<PublishOptions, "delayMs" | "deliverAt" | "maxDelayMs" | "uniqueKey" | "parts" | "part"> {
  /** Names the set. While its message waits, a repeated call skips the parts that the broker has, unless they have changed. */
  delayKey: string;
  /** Parts that have not ended after this time count as missing. */
  deadlineMs: Millis;
  /** The group that ends the parts. Absent: the oldest group of their queue. */
  group?: string;
  /** Deliver the message even if parts have failed or are missing. By default it then becomes a dead letter. */
  acceptFailures?: boolean;
  /** `false` is equivalent to `acceptFailures: true`. */
  requireSuccess?: boolean;
}

/** The receipts of a set. */
export interface PublishedParts {
  /** That of the message that follows the parts. */
  readonly waiting: Published;
  readonly parts: Published[];
}

/** Messages for one queue. */
interface Destined<M> {
  readonly queue: string;
  readonly contract: Uint8Array;
  readonly content: M;
}

/** Publishes the waiting message, and then its parts. */
export async function publishSet(
  client: Client,
  parts: Destined<Iterable<OutMessage | QwerqError>>,
  follower: Destined<Uint8Array>,
  { deadlineMs, group, acceptFailures, requireSuccess = true, ...options }: PartsOptions,
): Promise<PublishedParts> {
  // A part that cannot be written ends the call before a message waits for it.
  const all = Array.from(parts.content, (part) => {
    if (part instanceof QwerqError) {
      throw part;
    }
    return part;
  });
  const { delayKey, idempotencyKey, signal } = options;
  const { queue } = follower;
  const set: Parts = { count: all.length, group, requireSuccess: requireSuccess && !acceptFailures };
  const waiting = await client.publish(queue, follower.content, { ...options, delayMs: deadlineMs, parts: set }, follower.contract);
  if (waiting.deadLettered !== undefined) {
    throw waiting.deadLettered;
  }
  const named = all.map(({ payload, options: own }, index) => {
    const shared = { ...(signal && { signal }), ...(idempotencyKey && { idempotencyKey: `${idempotencyKey}/${index}` }) };
    return { payload, options: { ...shared, ...own, part: { queue, delayKey, index, id: waiting.id } } };
  });
  return { waiting, parts: await client.publishAll(parts.queue, named, parts.contract) };
}

/** What the broker's headers say about the parts of a message. */
export function partCounts(headers: ReadonlyMap<string, string>): PartCounts | undefined {
  const number = (name: string): number => Number(headers.get(`qwerq-parts${name}`));
  const count = number("");
  return count >= 0 ? { count, acknowledged: number("-acknowledged"), failed: number("-failed"), missing: number("-missing") } : undefined;
}
