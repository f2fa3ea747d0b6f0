// What the broker for tests answers to a publish and to a question for a status. Knows queues in memory, and no connection.

import type { Fields } from "./encode.js";
import { RefusedError, invalid } from "./errors.js";
import type { Added, Ended, Job, MemoryQueue } from "./memory_queue.js";
import { formatId } from "./message_id.js";
import { refusalOfPayload } from "./value_rules.js";
import type { MessageStatus, MessageStatusResponseSchema, PublishItem } from "./wire_pb.js";

const PARTS_MAX = 100_000;

// The numbers of error codes.
const NOT_FOUND = 1033;
const FAILED = 1038;
const ATOMIC_REFUSED = 1017;

/** Stores an item under that id. Throws a RefusedError for options that no broker takes together, and for a broken value rule that is checked. */
export function publishItem(queueOf: (name: string) => MemoryQueue, name: string, item: PublishItem, id: Uint8Array): Added {
  const { idempotencyKey, headers, orderingKey, lane, priority, delayKey, uniqueKey, parts, part, payload } = item;
  const isDelayed = checkItem(queueOf(name), item);
  const content = { id, publishedAtMs: BigInt(Date.now()), headers, orderingKey, lane, priority, delayKey, payload };
  const ended = part && bound(queueOf(part.queue || name), part, queueOf(name));
  const added = queueOf(name).add(content, { idempotencyKey, uniqueKey, isDelayed, parts, ended });
  return { ...added, late: part !== undefined && ended === undefined && added.duplicate !== true };
}

/** Returns an error for each item of an atomic publish, if `publishItem` would refuse any. */
export function atomicRefusals(queueOf: (name: string) => MemoryQueue, name: string, items: readonly PublishItem[]): RefusedError[] | undefined {
  const errors = items.map((item, index) => {
    const { part } = item;
    try {
      checkItem(queueOf(name), item);
      const isOpenedHere = (other: PublishItem): boolean => other.delayKey === part?.delayKey && part.index < (other.parts?.count ?? 0);
      if (part !== undefined && !((part.queue || name) === name && items.slice(0, index).some(isOpenedHere))) {
        bound(queueOf(part.queue || name), part, queueOf(name));
      }
      return undefined;
    } catch (error) {
      return error as RefusedError;
    }
  });
  const other = new RefusedError("atomic-refused", "another item was refused, and the publish is atomic", { number: ATOMIC_REFUSED });
  return errors.some(Boolean) ? errors.map((error) => error ?? other) : undefined;
}

/** Throws if the item is invalid, and returns whether it is delayed. */
function checkItem(queue: MemoryQueue, item: PublishItem): boolean {
  const { delayMs = 0n, deliverAtMs = 0n, delayKey, uniqueKey, parts, part, payload } = item;
  const isDelayed = (item.delayMs ?? item.deliverAtMs) === undefined ? queue.hasDelay : delayMs > 0n || deliverAtMs > BigInt(Date.now());
  if (item.maxDelayMs !== undefined && (delayKey === "" || parts !== undefined)) {
    throw invalid("a longest delay needs a delay key, and cannot go with parts");
  }
  if (uniqueKey !== "" && (delayKey !== "" || part !== undefined)) {
    throw invalid("a unique key cannot go with a delay key or parts");
  }
  if (parts !== undefined && (delayKey === "" || (item.delayMs ?? item.deliverAtMs) === undefined || parts.count > PARTS_MAX)) {
    throw invalid(`a message waits for at most ${PARTS_MAX} parts, and needs a delay key and a deadline`);
  }
  const broken = refusalOfPayload(queue.name, payload);
  if (broken !== undefined) {
    throw broken;
  }
  return isDelayed;
}

/** What counts the part for the message that waits for it; `undefined`: that one waits no longer. */
function bound(queue: MemoryQueue, { delayKey, id, index }: NonNullable<PublishItem["part"]>, own: MemoryQueue): Ended | undefined {
  const waiting = queue.holder(delayKey);
  if (id.length > 0 && waiting?.content.id.join() !== id.join()) {
    return undefined;
  }
  if (waiting?.parts === undefined) {
    throw new RefusedError("message-not-found", `no message with the delay key ${delayKey} waits for parts`, { number: NOT_FOUND });
  }
  const { count, group: named } = waiting.parts;
  if (index >= count) {
    throw invalid(`the index of the part is ${index}, and the set has ${count}`);
  }
  return (group, isAcked) => {
    if (group === undefined || (named || own.groups[0]) === group) {
      queue.partEnded(waiting, index, isAcked);
    }
  };
}

/** Every queue keeps its records. Throws a RefusedError where a broker answers with one. */
export function statusAnswer(queue: MemoryQueue, { id, group: named, waits }: MessageStatus): Fields<typeof MessageStatusResponseSchema> {
  const { groups } = queue;
  const group = named || (groups.includes("default") ? "default" : (groups[0] ?? ""));
  const job = queue.find(id, group);
  if (waits && job === "unknown") {
    throw new RefusedError("message-not-found", `the queue has no message ${formatId(id)}`, { number: NOT_FOUND });
  }
  if (typeof job === "string") {
    return { state: job, group, attempt: job === "unknown" ? 0 : 1 };
  }
  const { failures, held, end, result } = job;
  const error = failures.at(-1)?.reason ?? "";
  if (end === undefined) {
    return { state: stateOf(job), group, attempt: failures.length + 1, percent: held?.progress?.percent, progressText: held?.progress?.text, error };
  }
  if (end === "acked") {
    return { state: "finished", outcome: "acknowledged", group, attempt: failures.length + 1, result };
  }
  const failed = { outcome: queue.drops ? "dropped" : "dead-lettered", reason: job.reason ?? (end === "rejected" ? end : "max-deliveries"), error, group };
  if (waits) {
    const details = { ...failed, attempt: `${failures.length}` };
    throw new RefusedError("message-failed", `message ${formatId(id)} is a dead letter: ${error}`, { number: FAILED, details });
  }
  return { ...failed, attempt: failures.length, ...(queue.drops ? { state: "finished", reason: "" } : { state: "dead-letter" }) };
}

function stateOf({ held, failures, snoozes, isSnoozed }: Job): string {
  if (held !== undefined) {
    return "in-flight";
  }
  if (failures.length > 0 && !isSnoozed) {
    return "retrying";
  }
  return snoozes === undefined ? "waiting" : "snoozed";
}
