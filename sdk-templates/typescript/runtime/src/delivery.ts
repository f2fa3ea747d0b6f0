// A message on loan: its contents, and what its holder says about it in the end. The loan itself is kept in `lease`.

import type { Arrival } from "./delivery_decoder.js";
import { checkMillis, delay } from "./encode.js";
import { DecodeError, invalid } from "./errors.js";
import { reasonOf } from "./failure.js";
import { PRIORITY_DEFAULT } from "./flow_control.js";
import type { Handlers, Run } from "./handlers.js";
import { ACK, type Lease, type Say } from "./lease.js";
import type { Log } from "./log.js";
import { formatId } from "./message_id.js";
import * as Opcode from "./opcode.js";
import { type PartCounts, partCounts } from "./parts.js";
import { isFailure, isWait } from "./replay.js";
import type { Loop } from "./shutdown.js";
import { type Millis, toMillis } from "./time.js";

/** A smaller body is cheaper to keep than its delivery is to copy. */
const COPIED_BYTES_MIN = 8 * 1024;

/** Turns a payload into what the holder sees. */
export type Decode<T> = (payload: Uint8Array, what: string, message?: { readonly queue: string; readonly id: string }) => T;

/** Where there is no contract, that is the payload. */
export function raw(payload: Uint8Array): Uint8Array {
  return payload;
}

/** A stored message. */
export class StoredMessage<T> {
  /** The queue that it came from. */
  readonly queue: string;
  readonly #arrival: Arrival;
  readonly #decode: Decode<T>;
  #body: { value: T } | undefined;
  #headers: ReadonlyMap<string, string> | undefined;

  constructor(queue: string, arrival: Arrival, decode: Decode<T>) {
    this.queue = queue;
    this.#arrival = arrival;
    this.#decode = decode;
  }

  /** @internal Returns the same message as an instance of another class. */
  as<M>(kind: new (queue: string, arrival: Arrival, decode: Decode<T>) => M): M {
    return new kind(this.queue, this.#arrival, this.#decode);
  }

  /** @internal */
  protected rebuilt<M>(make: (arrival: Arrival, decode: Decode<T>) => M): M {
    return make(this.#arrival, this.#decode);
  }

  /** The message. Throws a DecodeError when the payload is not what the contract says. */
  get body(): T {
    if (this.isUnreadable) {
      const why = "it would be misread; read `payload` instead, or use a handler of its version";
      throw new DecodeError(`the payload (queue ${this.queue}, seq ${this.seq})`, "message of this contract version", why);
    }
    this.#body ??= { value: this.#decode(this.payload, `the payload (queue ${this.queue}, seq ${this.seq})`, this) };
    return this.#body.value;
  }

  /** @internal Whether this is a dead letter that its handler's contract version would misread. */
  get isUnreadable(): boolean {
    return this.#arrival.unreadable === true;
  }

  /** The payload, byte for byte as it was published: a view into what was read together with it. */
  get payload(): Uint8Array {
    return this.#arrival.payload;
  }

  /** The message's id, a ULID when the broker made it. */
  get id(): string {
    return formatId(this.#arrival.id);
  }

  /** Its position in the queue, or offset in the stream. */
  get seq(): bigint {
    return this.#arrival.seq;
  }

  /** When the broker accepted it. */
  get publishedAt(): Date {
    return new Date(this.#arrival.publishedAtMs);
  }

  /** The version of the contract that it was accepted under; 0 on a queue without one. */
  get schemaVersion(): number {
    return this.#arrival.schemaVersion;
  }

  /** Its headers. */
  get headers(): ReadonlyMap<string, string> {
    this.#headers ??= headerMap(this.#arrival.headers);
    return this.#headers;
  }

  /** Its ordering key. */
  get orderingKey(): string | undefined {
    return this.#arrival.orderingKey === "" ? undefined : this.#arrival.orderingKey;
  }

  /** Its lane; `undefined`: the unnamed lane. */
  get lane(): string | undefined {
    return this.#arrival.lane || undefined;
  }

  /** Its priority, from 0 to 9; 4 if the publisher gave none. */
  get priority(): number {
    return this.#arrival.priority ?? PRIORITY_DEFAULT;
  }

  /** The delay key that it was published with. */
  get delayKey(): string | undefined {
    return this.#arrival.delayKey || undefined;
  }

  /** Of a message that has waited for parts: how they had ended when it fell due. */
  get parts(): PartCounts | undefined {
    return partCounts(this.headers);
  }

  /** Streams: so many messages before this one were removed by retention before the group saw them. */
  get skipped(): bigint {
    return this.#arrival.skipped;
  }

  /** Which delivery of this message to this group it is, from 1. */
  get attempt(): number {
    return this.#arrival.attempt;
  }
}

/**
 * A message that this consumer holds a lease on. Settle it: `ack`, `nack`, `snooze`, `reject` or `release`. The client renews the lease
 * until then, or until nothing refers to the delivery any more.
 *
 * A subscription's lease survives a broker restart or failover. When the lease has ended, they do nothing, and the message is delivered
 * again. `ackConfirmed` and the like say so: they reject with `stale-lease`. A reader without leases (a stream without a group, or `tail`)
 * may settle too; nothing happens.
 */
export class Delivery<T> extends StoredMessage<T> {
  /** Whether a failure of this attempt ends the retries. Always false if the queue retries forever. */
  readonly isLastAttempt: boolean;
  /** The broker wants to hear when the program takes it. */
  readonly #reportsBegun: boolean;
  readonly #lease: Lease | undefined;
  readonly #log: Log | undefined;
  /** The ack with the handler's result. */
  #returned: Say | undefined;
  #isReplayed = false;
  #outcome: Say | undefined;

  constructor(queue: string, arrival: Arrival, decode: Decode<T>, lease: Lease | undefined, log?: Log) {
    super(queue, arrival, decode);
    this.isLastAttempt = arrival.lastAttempt === true;
    this.#reportsBegun = arrival.reportBegun === true;
    this.#lease = lease;
    this.#log = log;
    lease?.leases.watch(this, lease);
    // A handler may destructure its message, as in `({ body, progress })`. A loop over the names would be much slower.
    this.progress = this.progress.bind(this);
    this.ack = this.ack.bind(this);
    this.ackConfirmed = this.ackConfirmed.bind(this);
    this.nack = this.nack.bind(this);
    this.nackConfirmed = this.nackConfirmed.bind(this);
    this.snooze = this.snooze.bind(this);
    this.snoozeConfirmed = this.snoozeConfirmed.bind(this);
    this.reject = this.reject.bind(this);
    this.rejectConfirmed = this.rejectConfirmed.bind(this);
    this.release = this.release.bind(this);
    this.extend = this.extend.bind(this);
  }

  /**
   * @internal Returns the object to hand to the program. A message that has waited is in V8's old generation, where it would keep its decoded
   * body alive until a major collection. A new object dies together with its body.
   */
  youngCopy(): Delivery<T> {
    const lease = this.#lease;
    // If the collector already watches this object, dropping it would drop the lease.
    if (this.payload.length < COPIED_BYTES_MIN || (lease !== undefined && lease.unwatched !== this)) {
      return this;
    }
    return this.rebuilt((arrival, decode) => new Delivery(this.queue, arrival, decode, lease, this.#log));
  }

  /** The lease's id; `undefined` for a reader without leases. */
  get leaseId(): Uint8Array | undefined {
    return this.#lease?.id;
  }

  /** Whether the lease is known to have ended, with its connection, with its subscription, or because the broker took it back. */
  get stale(): boolean {
    return this.#lease?.state === "lost";
  }

  /** Whether the lease still waits to be settled, as far as this side knows. */
  get held(): boolean {
    return this.#lease?.state === "held";
  }

  /** @internal The program has the message, and a client that closes waits until it is settled. */
  taken(loop: Loop): Lease | undefined {
    const lease = this.#lease;
    if (lease !== undefined) {
      lease.holder = "program";
      lease.loop = loop;
      loop.taken();
    }
    return lease;
  }

  /** @internal A handler has the message, and it is settled when that is done. */
  inHandler(handlers: Handlers): void {
    if (this.#lease !== undefined) {
      this.#lease.holder = "handler";
      this.#lease.handlers = handlers;
    } else {
      this.#isReplayed = handlers.replay !== undefined;
    }
  }

  /** @internal The program takes the message. Says whether the broker must hear of that at once. */
  reportBegun(): boolean {
    if (!this.#reportsBegun || this.#lease?.state !== "held") {
      return false;
    }
    this.#lease.leases.reportBegun(this.#lease);
    return true;
  }

  /** @internal The call of the handler begins. It is cancelled when the lease runs out. */
  begun(run: Run): void {
    if (this.#lease?.state === "held") {
      this.#lease.run = run;
    }
  }

  /** @internal The handler has returned a result, which leaves with the ack. */
  returned(result: Uint8Array, contract: Uint8Array): void {
    if (this.#lease === undefined) {
      throw invalid("a reader without a group has no acks");
    }
    if (this.held) {
      this.#returned = { opcode: Opcode.Ack, result, contract };
    } else {
      this.resultLost("the message was settled, or its lease had ended, before the handler returned");
    }
  }

  /** @internal An ack with an empty result and a reason makes a dead letter. A reject would follow `on_failure`, which may do the work again. */
  refuseResult(reason: string): void {
    this.#settle({ opcode: Opcode.Ack, result: new Uint8Array(0), reason: reasonOf(reason) });
  }

  /**
   * Says how far the work is, from 0 to 100, for whoever asks for the message's `status`. Call it as often as you like: four reports a second
   * leave, and the last one follows.
   */
  progress(percent: number, text = ""): void {
    this.#lease?.leases.progress(this.#lease, percent, text);
  }

  /** The message is done. It rides in a shared frame; nothing is waited for. */
  ack(): void {
    const returned = this.#returned;
    if (returned === undefined) {
      this.#settle(ACK);
    } else {
      this.#returned = undefined;
      // Only the answer tells that the broker has refused a result.
      this.#settleConfirmed(returned).catch((error: unknown) => this.resultLost(reasonOf(error)));
    }
  }

  /** The message is done; resolves when that is durable. */
  ackConfirmed(): Promise<void> {
    return this.#settleConfirmed({ opcode: Opcode.Ack });
  }

  /** The attempt failed; the message comes again after the queue's backoff, or after `delayMs`, 0 included. */
  nack(options: NackOptions = {}): void {
    this.#settle(this.#nack(options));
  }

  /** As `nack`; resolves when that is durable. */
  nackConfirmed(options: NackOptions = {}): Promise<void> {
    return this.#settleConfirmed(this.#nack(options));
  }

  /** The message comes again after `delayMs`, and this delivery counts no attempt. Throws a RefusedError for a delay that is negative or no number. */
  snooze(delayMs: Millis): void {
    this.#settle(snooze(delayMs));
  }

  /** As `snooze`; resolves when that is durable. */
  snoozeConfirmed(delayMs: Millis): Promise<void> {
    return this.#settleConfirmed(snooze(delayMs));
  }

  /** @internal A handler has failed at that place. */
  failed(verdict: NackOptions | { reject: string }, stack: string): void {
    this.#settle({ ...("reject" in verdict ? reject(verdict.reject) : this.#nack(verdict)), stack });
  }

  /** The message is hopeless: to failure handling at once, with a reason for whoever looks at the dead letter. */
  reject(reason: string): void {
    this.#settle(reject(reason));
  }

  /** As `reject`; resolves when that is durable. */
  rejectConfirmed(reason: string): Promise<void> {
    return this.#settleConfirmed(reject(reason));
  }

  /** Gives the message back as if it had not been delivered. */
  release(): void {
    this.#settle({ opcode: Opcode.Release });
  }

  /**
   * Makes the lease last so long from now, and as long with every renewal. Only a hint: the client renews by itself. Nobody needs to await
   * it; who does learns by `stale-lease` that the lease has ended.
   */
  extend(lengthMs: Millis): Promise<void> {
    return this.#lease === undefined ? Promise.resolve() : optional(this.#lease.leases.extend(this.#lease, lengthMs));
  }

  /** The attempt has failed whatever the delay is, so a wrong one is logged. */
  #nack(options: NackOptions): Say {
    const say = nack(options);
    if (options.delayMs !== undefined && say.delayMs === undefined) {
      this.#lease?.leases.warn(this.#lease, "the queue's retry_backoff applies", "the delay of a retry is no number");
    }
    return say;
  }

  /** @internal Logs an event that concerns the message. */
  warn(event: string, why: string): void {
    this.#lease?.leases.warn(this.#lease, why, event);
  }

  /** @internal Logs that the message has no result, though its handler has returned one. */
  resultLost(why: string): void {
    this.warn("a result is not confirmed", why);
  }

  /** @internal Whether a handler has taken it without a group, and must not drop it. */
  get isReplayed(): boolean {
    return this.#isReplayed;
  }

  /** @internal In a replay, how the attempt has settled the message. */
  get outcome(): Say | undefined {
    return this.#outcome;
  }

  /** @internal Begins another attempt of a replay. */
  forgetOutcome(): void {
    this.#outcome = undefined;
  }

  #settleWithoutLease(say: Say): void {
    if (this.#isReplayed) {
      // The first settlement counts, except that a failure ends a snooze.
      if (this.#outcome === undefined || (isWait(this.#outcome) && isFailure(say))) {
        this.#outcome = say;
      }
    } else if (this.#lease === undefined && (say.opcode === Opcode.Nack || say.opcode === Opcode.Reject)) {
      this.#log?.warnDistinct("a consumer without a group drops failed and snoozed messages", this.queue, "name a group to get retries and dead letters");
    }
  }

  #settle(say: Say): void {
    this.#settleWithoutLease(say);
    this.#lease?.leases.settle(this.#lease, say);
  }

  #settleConfirmed(say: Say): Promise<void> {
    this.#settleWithoutLease(say);
    return this.#lease === undefined ? Promise.resolve() : optional(this.#lease.leases.settleConfirmed(this.#lease, say));
  }
}

/** How an attempt failed. */
export interface NackOptions {
  /** Before the next delivery; absent: the queue's `retry_backoff`. */
  delayMs?: Millis;
  /** Goes into the dead letter's headers. */
  reason?: string;
}

/** What says so. It is written later, where nobody could be told of an error: whatever is given becomes something that can be written. */
export function nack({ delayMs, reason }: NackOptions): Say {
  return { opcode: Opcode.Nack, delayMs: delay(delayMs), reason: reasonOf(reason ?? "") };
}

/** What says that a message is to come later. */
export function snooze(duration: Millis): Say {
  const delayMs = toMillis("the delay of a snooze", duration);
  checkMillis("the delay of a snooze", delayMs ?? Number.NaN);
  return { opcode: Opcode.Nack, delayMs: delay(delayMs), reason: "snoozed", snooze: true };
}

/** What says that a message is hopeless. */
export function reject(reason: string): Say {
  return { opcode: Opcode.Reject, reason: reasonOf(reason ?? "") };
}

/** A promise that may be left alone: its rejection does not end the process when nobody awaits it. */
export function optional<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {});
  return promise;
}

/** Headers by name; of a repeated one the first. */
export function headerMap(headers: readonly { readonly name: string; readonly value: string }[]): ReadonlyMap<string, string> {
  const map = new Map<string, string>();
  for (const { name, value } of headers) {
    if (!map.has(name)) {
      map.set(name, value);
    }
  }
  return map;
}
