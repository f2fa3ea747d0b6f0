// Publishes of one queue on their way out: they collect in the order in which they were made, and leave in batches, one PUBLISH each.
// Nothing waits for a timer; `session` takes batches whenever the connection can carry them.

import { DisconnectedError, type QwerqError } from "./errors.js";
import { type Item, type Published, itemSize } from "./publish.js";
import type { Fingerprint, Work } from "./request.js";
import { RETRY_BUDGET_MS } from "./retry_key.js";

/** Messages of one PUBLISH at most. */
const BATCH_MESSAGES_MAX = 256;

/** Bytes of one PUBLISH at most, unless a single message is larger. */
export const BATCH_BYTES_MAX: number = 256 * 1024;

/** The part of cancelled entries at which they are taken out of the list: a half, when there are as many as this. */
const CANCELLED_MIN = 64;

/** What a cancelled entry keeps of its message. */
const NO_ITEM: Item = { bytes: new Uint8Array(0), keyed: false, retry: undefined };

/** One message on its way. */
export interface Entry {
  item: Item;
  /** Where it is: it waits, a connection has it, or its publisher gave up while it waited. */
  state: "waiting" | "sent" | "cancelled";
  /** It was sent on a connection that was lost since. */
  maybeStored: boolean;
  /** Its publisher gave up while a connection had it: when it comes back, it does not go out again. */
  unwanted: boolean;
  done(result: Published | QwerqError): void;
}

/** One PUBLISH's worth of messages. */
export interface Batch {
  readonly entries: readonly Entry[];
  readonly bytes: number;
  readonly atomic: boolean;
  /** How often the broker has answered `overloaded`. */
  readonly refused: number;
  /** When a connection was first lost on which it may have been stored. */
  readonly lostAt?: number | undefined;
}

/** The way out of one queue, under one contract. */
export class Batcher {
  readonly queue: string;
  readonly contract: Fingerprint;
  /** Waits in the connection's list of batchers with work. */
  listed = false;
  #entries: Entry[] = [];
  #taken = 0;
  // Batches that go out as they are, before the entries: atomic ones, and those that come back.
  #batches: Batch[] = [];
  /** Cancelled entries in the list. */
  #cancelled = 0;

  constructor(queue: string, contract: Uint8Array) {
    this.queue = queue;
    this.contract = contract;
  }

  push(entry: Entry): void {
    this.#entries.push(entry);
  }

  /** What is published before goes out before: the entries so far become batches. */
  pushAtomic(entries: readonly Entry[]): void {
    for (let batch = this.#cut(); batch !== undefined; batch = this.#cut()) {
      this.#batches.push(batch);
    }
    this.#batches.push(batchOf(entries, true, 0));
  }

  /** Puts batches back in front, in their order. */
  putBack(batches: readonly Batch[]): void {
    this.#batches.unshift(...batches);
  }

  /** Fails the messages of lost connections that have waited for too long, or that may no longer be resent. */
  failLate(work: Work): void {
    this.#batches = this.#batches.flatMap((batch) => {
      if (batch.lostAt === undefined) {
        return batch;
      }
      const waiting = batchOf(batch.entries.filter(isWaiting), batch.atomic, batch.refused, batch.lostAt);
      const kept = waiting.entries.length > 0 ? keep(waiting, (item) => this.mayResend(item, work), new DisconnectedError(true)) : undefined;
      return (kept && inTime(kept)) ?? [];
    });
  }

  /** Whether a message outlasts the connection on which it may have been stored. */
  mayResend({ keyed, retry }: Item, work: Work): boolean {
    return retry === undefined ? keyed : work.retryKeys.isKept(retry);
  }

  get empty(): boolean {
    if (this.#cancelled === 0) {
      return this.#batches.length === 0 && this.#entries.length === this.#taken;
    }
    return !this.#batches.some(({ entries }) => entries.some(isWaiting)) && !this.#entries.slice(this.#taken).some(isWaiting);
  }

  /** The next batch. */
  take(): Batch | undefined {
    for (let batch = this.#batches.shift(); batch !== undefined; batch = this.#batches.shift()) {
      const entries = batch.entries.filter(isWaiting);
      if (entries.length === batch.entries.length) {
        return batch;
      }
      if (entries.length > 0) {
        return batchOf(entries, batch.atomic, batch.refused, batch.lostAt);
      }
    }
    return this.#cut();
  }

  /** Entries that wait here do not go out, and leave no payload behind. */
  cancel(entries: readonly Entry[]): void {
    for (const entry of entries) {
      entry.state = "cancelled";
      entry.item = NO_ITEM;
    }
    this.#cancelled += entries.length;
    if (this.#cancelled >= CANCELLED_MIN && this.#cancelled * 2 > this.#entries.length - this.#taken) {
      this.#entries = this.#entries.slice(this.#taken).filter(isWaiting);
      this.#batches = this.#batches.filter((batch) => batch.entries.some(isWaiting));
      this.#taken = 0;
      this.#cancelled = 0;
    }
  }

  #cut(): Batch | undefined {
    const from = this.#taken;
    let bytes = 0;
    let at = from;
    for (let next = this.#entries[at]; next !== undefined && at - from < BATCH_MESSAGES_MAX; next = this.#entries[at]) {
      const size = itemSize(next.item);
      if (at > from && bytes + size > BATCH_BYTES_MAX) {
        break;
      }
      bytes += size;
      at += 1;
    }
    if (at === from) {
      return undefined;
    }
    const entries = this.#entries.slice(from, at);
    this.#taken = at;
    // Entries that have left are taken out of the list when they are the half of it.
    if (this.#taken * 2 >= this.#entries.length) {
      this.#entries.splice(0, this.#taken);
      this.#taken = 0;
    }
    if (this.#cancelled === 0) {
      return { entries, bytes, atomic: false, refused: 0 };
    }
    const waiting = entries.filter(isWaiting);
    this.#cancelled = this.empty ? 0 : Math.max(0, this.#cancelled - (entries.length - waiting.length));
    return waiting.length === 0 ? this.#cut() : batchOf(waiting, false, 0);
  }
}

function isWaiting({ state }: Entry): boolean {
  return state !== "cancelled";
}

/** A batch of those entries. */
export function batchOf(entries: readonly Entry[], atomic: boolean, refused: number, lostAt?: number): Batch {
  return { entries, bytes: entries.reduce((sum, entry) => sum + itemSize(entry.item), 0), atomic, refused, lostAt };
}

/** A batch of which the broker has taken nothing yet: it waits to go out again, and its publishers may still give up. */
export function refusedOnce({ entries, atomic, refused, lostAt }: Batch): Batch {
  for (const entry of entries) {
    entry.state = "waiting";
  }
  return batchOf(entries, atomic, refused + 1, lostAt);
}

/** What of a batch that is about to go out again the broker will still know; the rest is told. */
export function inTime(batch: Batch): Batch | undefined {
  const late = batch.lostAt !== undefined && performance.now() - batch.lostAt > RETRY_BUDGET_MS;
  return late ? keep(batch, (item) => item.retry === undefined, new DisconnectedError(true)) : batch;
}

/** Those that `may` go out; the rest gets the error. A part of an atomic batch would break it, so it is kept as a whole or not at all. */
export function keep(batch: Batch, may: (item: Item) => boolean, error: QwerqError): Batch | undefined {
  if (batch.entries.every((entry) => may(entry.item))) {
    return batch;
  }
  const keeps = ({ item }: Entry): boolean => !batch.atomic && may(item);
  const entries = batch.entries.filter(keeps);
  batch.entries.filter((entry) => !keeps(entry)).forEach((entry) => entry.done(error));
  return entries.length === 0 ? undefined : batchOf(entries, batch.atomic, batch.refused, batch.lostAt);
}

/** Tells all of them the same. */
export function resolveAll(batch: Batch, error: QwerqError): void {
  for (const entry of batch.entries) {
    entry.done(error);
  }
}
