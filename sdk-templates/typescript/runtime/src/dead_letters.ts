// Dead letters: stored messages that could not be handled. What they tell about themselves stands in their headers.

import type { Admin } from "./admin.js";
import type { Arrival } from "./delivery_decoder.js";
import { type Decode, StoredMessage } from "./delivery.js";
import { type Fields, checkOptionNames, epochMillis } from "./encode.js";
import { parseId } from "./message_id.js";
import type { Time } from "./time.js";
import type { DeadLettersSchema } from "./wire_pb.js";

/** Why a message is a dead letter. A broker that is newer than this client may send other words. */
export type DeadLetterReason = "max-deliveries" | "rejected" | "invalid" | "expired" | "damaged" | "unmatched" | "unevaluated" | "parts-failed" | "incompatible" | (string & {});

/** Which of a queue's dead letters. What is absent does not narrow the choice. */
export interface DeadLetterFilter {
  /** Dead-lettered by this consumer group. */
  group?: string;
  /** The message's id. */
  id?: string;
  reason?: DeadLetterReason;
  /** Dead-lettered then or later. */
  since?: Time;
  /** Dead-lettered before then. */
  until?: Time;
}

/** A message that could not be handled. Its `seq` is its place among the dead letters. */
export class DeadLetter<T> extends StoredMessage<T> {
  /** Why it is here. */
  get reason(): DeadLetterReason {
    return this.headers.get("qwerq-reason") ?? "";
  }

  /** What its consumer, or the broker, said about the failure. */
  get error(): string {
    return this.headers.get("qwerq-error") ?? "";
  }

  /** Where its handler failed, one call a line; empty if the consumer did not say. */
  get stack(): string {
    return this.headers.get("qwerq-stack") ?? "";
  }

  /** The group that could not handle it; `undefined`: it never reached one. */
  get group(): string | undefined {
    return this.headers.get("qwerq-group");
  }

  /** How often it was delivered. */
  get attempts(): number {
    return Number(this.headers.get("qwerq-attempts") ?? 0);
  }

  /** When it became a dead letter. */
  get failedAt(): Date {
    return new Date(this.headers.get("qwerq-failed-at") ?? Number.NaN);
  }

  /** Its position in the queue that it comes from; `undefined`: it had none. */
  get sourceSeq(): bigint | undefined {
    const seq = this.headers.get("qwerq-source-seq");
    return seq === undefined ? undefined : BigInt(seq);
  }
}

const FILTER_NAMES: Record<keyof DeadLetterFilter, true> = { group: true, id: true, reason: true, since: true, until: true };

/** Converts a filter to the fields of a request. */
export function choiceOf(queue: string, filter: DeadLetterFilter): Fields<typeof DeadLettersSchema> {
  checkOptionNames("a filter of dead letters", filter, FILTER_NAMES);
  const { group, id, reason, since, until } = filter;
  return {
    queue,
    group,
    id: id === undefined ? undefined : parseId(id),
    reason,
    sinceMs: epochMillis("since", since),
    untilMs: epochMillis("until", until),
  };
}

/** All of them, page by page. */
export async function* deadLetters<T>(
  admin: Pick<Admin, "deadLetterPage">,
  queue: string,
  filter: DeadLetterFilter,
  decode: Decode<T>,
): AsyncGenerator<DeadLetter<T>, void, undefined> {
  const choice = choiceOf(queue, filter);
  for (let fromSeq: bigint | undefined = 0n; fromSeq !== undefined; ) {
    const page: { arrivals: Arrival[]; nextSeq: bigint | undefined } = await admin.deadLetterPage({ ...choice, fromSeq });
    for (const arrival of page.arrivals) {
      yield new DeadLetter(`${queue}.dlq`, arrival, decode);
    }
    fromSeq = page.nextSeq;
  }
}
