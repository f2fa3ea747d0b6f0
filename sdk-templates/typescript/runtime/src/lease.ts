// The leases that one client holds: who still has them, when they must be renewed, and what is to be said about them.
//
// A settlement is noted here; `session` turns the notes into frames, many leases each. The program's
// messages keep their leases when the connection ends, and the next connection claims them. All other leases end with their connection.

import { Link } from "./chain.js";
import type { Arrival } from "./delivery_decoder.js";
import { encode } from "./encode.js";
import { invalid, staleLease } from "./errors.js";
import type { Handlers, Run } from "./handlers.js";
import { type Log, seconds } from "./log.js";
import { formatId } from "./message_id.js";
import * as Opcode from "./opcode.js";
import { type Throttle, throttled } from "./progress.js";
import type { Loop } from "./shutdown.js";
import { type Millis, toMillis } from "./time.js";
import { type Recall, SettleSchema } from "./wire_pb.js";

/** Leases of one frame at most. */
const NOTE_LEASES_MAX = 4096;

/** A lease is renewed when this part of its length has passed, and looked at as often: no lease is older than a third of its length. */
const RENEW_PART = 6;

/** The longest lease that a broker gives. */
const LEASE_MS_MAX = 12 * 60 * 60 * 1000;

/** The client gives up a lease at most so long before it runs out, so that the broker still hears why. */
const GIVE_UP_EARLY_MS = 100;

/** After a shorter time without a renewal the client does not assume that a lease is lost, however short that is. */
const OVERDUE_MS_MIN = 2_000;

/** Why an attempt fails that has outlasted its renewals. */
export const RAN_OUT = "the lease ran out after max_lease";

/** Why an attempt fails that has outlasted the grace period. */
export const CONSUMER_ENDED = "the consumer ended before it had settled the message";

/** Stands for the subscription in the claim of a fetched message. */
const FETCH_CLAIM = 0xffff_ffff;

/** The reason in the RECALL for a refused claim. */
const CLAIM_REFUSED = "the lease ended while the client was disconnected";

const CONNECTION_ENDED = "its connection has ended";

/** `Settle.lease_ids`: the field's number times eight, plus 2. */
const LEASE_IDS_FIELD_TAG = 0x0a;

/** What is said about leases: the opcode that says it, and fields of SETTLE. */
export interface Say {
  readonly opcode: number;
  readonly delayMs?: bigint | undefined;
  readonly reason?: string | undefined;
  readonly visibilityTimeoutMs?: bigint | undefined;
  /** No handler has begun the messages, so the broker may recall them. */
  readonly waiting?: boolean | undefined;
  readonly snooze?: boolean | undefined;
  readonly stack?: string | undefined;
  /** Of an ACK: what the handler has returned, and the fingerprint of its contract. */
  readonly result?: Uint8Array;
  readonly contract?: Uint8Array;
  /** Set for the leases of an earlier connection: their subscription in a renewal, and 0 in a settlement. */
  readonly claim?: number;
}

/** A hold on a message. */
export interface Lease {
  readonly id: Uint8Array;
  readonly queue: string;
  readonly messageId: Uint8Array;
  readonly source: Source;
  /** Whether an earlier attempt of the message has failed. */
  readonly isRetry: boolean;
  readonly leases: Leases;
  readonly grantedAt: number;
  readonly grantedMs: number;
  renewedAt: number;
  lengthMs: number;
  renew: boolean;
  /** It outlives the connection and ends by its time. */
  readonly detached: boolean;
  state: "held" | "lost" | "settled" | "dropped";
  /** Who has the message: nobody yet, the program, or a handler of `forEach`, which settles it in the end. */
  holder: "nobody" | "program" | "handler";
  /** The loop that has taken it and waits to be done with it. */
  loop: Loop | undefined;
  /** The handlers that have taken it, and their call that has begun it. */
  handlers: Handlers | undefined;
  run: Run | undefined;
  /** Its delivery, until the garbage collector is asked to watch that. */
  unwatched: object | undefined;
  /** Its place among the held leases. */
  link: Link<Lease> | undefined;
  /** Takes the reports of its progress, from the first one on. */
  throttle?: Throttle;
}

/** How a lease came: by a subscription, or by a fetch, whose messages have an array in common. */
export type Source = number | readonly unknown[];

/** The same thing said about several leases: one frame. */
export interface Note {
  readonly say: Say;
  readonly leases: Uint8Array[];
  /** Who wants to know, one for each lease; none for a note without confirmation. */
  readonly waiters: Waiter[] | undefined;
}

interface Waiter {
  resolve(): void;
  reject(error: unknown): void;
}

/** An acknowledgement without a result. Its frame holds only lease ids, unless it is confirmed. */
export const ACK: Say = { opcode: Opcode.Ack };

const NO_FIELDS = new Uint8Array(0);

/** What is said about a message that the program had when it closed its client. */
const UNSETTLED: Say = { opcode: Opcode.Nack, reason: CONSUMER_ENDED };

/**
 * A message that a shutdown interrupts skips the backoff, so that later ones do not overtake it. In a loop only a first attempt does. A loop that
 * has ended by itself may have failed, so its message backs off.
 */
const INTERRUPTED: Say = { ...UNSETTLED, delayMs: 0n };

/** Stops the renewal of leases whose deliveries nobody can settle any more. */
const forgotten = new FinalizationRegistry<Lease>((lease) => lease.leases.drop(lease));

/** The leases of one client. */
export class Leases {
  /** The held leases. The tables that a Set has outgrown would keep settled leases, and their frames, until a major garbage collection. */
  readonly #chain = new Link<Lease>();
  #count = 0;
  /** Those that are held by their ids, from the first time on that some are settled so. */
  #byId: Map<string, Lease> | undefined;
  readonly maxLeaseMs: number;
  readonly #log: Log;
  readonly #changed: () => void;
  readonly #sayNow: () => void;
  #notes: Note[] = [];
  #sweepDue: number | undefined;
  /** There is no connection. */
  #closed = false;
  #hasWithdrawn = false;

  /** `changed` is called whenever there is something to say or to renew. `sayNow` writes it at once. */
  constructor(maxLeaseMs: number, log: Log, changed: () => void, sayNow: () => void = changed) {
    this.#sayNow = sayNow;
    this.#log = log;
    this.maxLeaseMs = maxLeaseMs;
    this.#changed = changed;
  }

  /** Takes down a lease that has just arrived. A detached one is not renewed. */
  hold(queue: string, arrival: Pick<Arrival, "id" | "leaseId" | "leaseMs"> & { attempt?: number }, source: Source, detached: boolean, now: number): Lease {
    const { leaseId: id, leaseMs: lengthMs } = arrival;
    const lease: Lease = {
      id,
      queue,
      messageId: arrival.id,
      source,
      isRetry: (arrival.attempt ?? 1) > 1,
      leases: this,
      grantedAt: now,
      grantedMs: lengthMs,
      renewedAt: now,
      lengthMs,
      renew: !detached && lengthMs > 0,
      detached,
      state: this.#closed ? "lost" : "held",
      holder: "nobody",
      loop: undefined,
      handlers: undefined,
      run: undefined,
      unwatched: undefined,
      link: undefined,
    };
    if (!this.#closed) {
      lease.link = this.#chain.add(lease);
      this.#count += 1;
      this.#byId?.set(id.join(), lease);
      if (lease.renew) {
        this.#expectSweep(now + lengthMs / RENEW_PART);
      }
    }
    return lease;
  }

  /** Ties a lease to the object that its holder settles it by. That is costly, so it waits for the first sweep: most are settled before. */
  watch(holder: object, lease: Lease): void {
    lease.unwatched = holder;
    if (!lease.renew || this.#closed) {
      beginWatching(lease);
    }
  }

  /** Leases that somebody still holds. */
  get held(): number {
    return this.#count;
  }

  /** Yields the held leases, oldest first, and skips those that end meanwhile. */
  *#held(): Generator<Lease> {
    for (const lease of this.#chain.values()) {
      if (lease.link !== undefined) {
        yield lease;
      }
    }
  }

  /** Whether something waits to be said. */
  get hasNotes(): boolean {
    return this.#notes.length > 0;
  }

  /** Whether a settlement by the program waits for a connection. A lost RELEASE does no harm. */
  get hasUnsent(): boolean {
    return this.#closed && this.#notes.some(({ say }) => settles(say) && say.opcode !== Opcode.Release);
  }

  /** Whether the next connection could claim all leases. */
  get areClaimable(): boolean {
    return this.#chain.values().every((lease) => lease.renew);
  }

  /** Whether waiting messages have gone back to the broker since the last time. */
  takeWithdrawn(): boolean {
    const has = this.#hasWithdrawn;
    this.#hasWithdrawn = false;
    return has;
  }

  /** When the next sweep is due; `undefined` without leases to renew. */
  get sweepDue(): number | undefined {
    return this.#sweepDue;
  }

  /** Nobody can settle it any more: it runs to its end. */
  drop(lease: Lease): void {
    if (lease.link !== undefined) {
      this.#remove(lease, "dropped");
      this.warn(lease, "the program has dropped the message without settling it");
    }
    leaveLoop(lease);
  }

  /** Settles without waiting. When the lease has ended, the message is delivered again, and there is nothing to say. */
  settle(lease: Lease, say: Say): void {
    if (this.#end(lease)) {
      this.#write(say, lease.id, undefined);
    }
  }

  /** Settles, and resolves when that is durable. Rejects with `stale-lease` when the lease has ended. */
  settleConfirmed(lease: Lease, say: Say): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#end(lease)) {
        this.#write(say, lease.id, { resolve, reject });
      } else {
        reject(staleLease());
      }
    });
  }

  /** Reports how far the holder is. When the lease has ended, there is nothing to say. */
  progress(lease: Lease, percent: number, text: string): void {
    lease.throttle ??= throttled((progress) => {
      if (lease.state === "held" && !this.#closed) {
        // PROGRESS has the fields of SETTLE: `percent` has the number of `delay_ms`, and `text` that of `reason`.
        this.#write({ opcode: Opcode.Progress, delayMs: BigInt(progress.percent), reason: progress.text }, lease.id, undefined);
        // The handler may block the event loop next.
        this.#sayNow();
      }
    });
    lease.throttle.report(percent, text);
  }

  /** Leases are settled by their ids, past their deliveries: nothing is left to renew, to wait for or to give back. */
  settledById(ids: readonly Uint8Array[]): void {
    this.#byId ??= new Map(this.#chain.values().map((lease) => [lease.id.join(), lease]));
    for (const id of ids) {
      const lease = this.#byId.get(id.join());
      if (lease !== undefined) {
        this.#end(lease);
      }
    }
  }

  /**
   * Makes the lease end so long from now, 0: as long as at its delivery, and resolves when the broker has agreed. From then on it is renewed
   * for as long.
   */
  extend(lease: Lease, length: Millis): Promise<void> {
    return new Promise((resolve, reject) => {
      const lengthMs = toMillis("the length of a lease", length);
      if (!(lengthMs >= 0)) {
        throw invalid(`a lease cannot last ${lengthMs} ms`);
      }
      if (lease.state !== "held") {
        throw staleLease();
      }
      lease.lengthMs = lengthMs < 1 ? lease.grantedMs : Math.min(Math.round(lengthMs), LEASE_MS_MAX);
      lease.renewedAt = performance.now();
      if (lease.renew) {
        this.#expectSweep(lease.renewedAt + lease.lengthMs / RENEW_PART);
      }
      this.#write({ opcode: Opcode.ExtendVisibility, visibilityTimeoutMs: BigInt(lease.lengthMs) }, lease.id, { resolve, reject });
    });
  }

  /** Tells the broker that the program has taken the message: by a renewal without `waiting`. */
  reportBegun(lease: Lease): void {
    lease.renewedAt = performance.now();
    this.#write({ opcode: Opcode.ExtendVisibility, visibilityTimeoutMs: BigInt(lease.lengthMs), waiting: false }, lease.id, undefined);
  }

  /** A confirmation of nothing: it comes when all that was said before has been heard. */
  confirmAll(): Note {
    return { say: { opcode: Opcode.Ack }, leases: [], waiters: [] };
  }

  /** Resolves when the next connection has had the unsent settlements confirmed, or has failed to. */
  confirmUnsent(): Promise<void> {
    return new Promise((resolve) => {
      if (this.hasUnsent) {
        this.#notes.push({ ...this.confirmAll(), waiters: [{ resolve, reject: () => resolve() }] });
      } else {
        resolve();
      }
    });
  }

  /** What has been written down since the last time. */
  takeNotes(): Note[] {
    const notes = this.#notes;
    this.#notes = [];
    return notes;
  }

  /** Writes down the renewals that are due, and gives up those that are too old. */
  sweep(now: number): void {
    if (this.#sweepDue === undefined || now < this.#sweepDue) {
      return;
    }
    this.#sweepDue = undefined;
    for (const lease of this.#held()) {
      beginWatching(lease);
      if (!lease.renew) {
        continue;
      }
      const part = lease.lengthMs / RENEW_PART;
      if (now - lease.grantedAt >= this.maxLeaseMs) {
        this.#runOut(lease, now);
      } else if (isWaiting(lease) && now - lease.renewedAt > Math.max(lease.lengthMs, OVERDUE_MS_MIN)) {
        // The broker delivers the message again, so this copy would be handled twice.
        this.#checkRenewed(lease, now);
        this.#withdraw(lease);
      } else {
        if (now - lease.renewedAt >= part) {
          this.#checkRenewed(lease, now);
          lease.renewedAt = now;
          this.#write({ opcode: Opcode.ExtendVisibility, visibilityTimeoutMs: BigInt(lease.lengthMs), waiting: isWaiting(lease) }, lease.id, undefined);
        }
        this.#expectSweep(now + part);
      }
    }
  }

  /** The lease is not renewed any more. At its end its handler is cancelled, and a message that still waits goes back uncounted. */
  #runOut(lease: Lease, now: number): void {
    const end = lease.renewedAt + lease.lengthMs - Math.min(lease.lengthMs / RENEW_PART, GIVE_UP_EARLY_MS);
    if (now < end) {
      this.#expectSweep(end);
    } else if (lease.run !== undefined) {
      lease.run.cancel();
    } else if (lease.holder === "program") {
      lease.renew = false;
      this.warn(lease, RAN_OUT);
    } else {
      this.#withdraw(lease);
    }
  }

  /** The broker asks for those of the messages that still wait, or it has ended their leases. */
  recall({ leaseIds, ended, cancel }: Recall): void {
    const named = new Set(leaseIds.map((id) => id.join()));
    const recalled = this.#chain.values().filter((lease) => named.has(lease.id.join()));
    if (ended === "") {
      recalled.filter(isWaiting).forEach((lease) => this.#withdraw(lease));
      return;
    }
    this.#hasWithdrawn = true;
    for (const lease of recalled) {
      const { run } = lease;
      leaveLoop(lease);
      // Nothing would run a last attempt again, so it finishes even if its claim is refused.
      const isSpared = ended === CLAIM_REFUSED && run?.messages.some(({ isLastAttempt }) => isLastAttempt) === true;
      // The other messages of a batch go on.
      if (cancel && !isSpared && run?.holdsOnly(lease.id) === true) {
        this.#remove(lease, "lost");
        run.cancel(ended, staleLease(ended));
      } else {
        this.#lose(lease, ended);
      }
    }
  }

  /** Gives back a message that no handler has begun. */
  #withdraw(lease: Lease): void {
    this.#hasWithdrawn = true;
    this.#remove(lease, "lost");
    this.#write({ opcode: Opcode.Release }, lease.id, undefined);
  }

  /** Says so if the client had no turn in which to renew the lease. */
  #checkRenewed(lease: Lease, now: number): void {
    const { renewedAt, lengthMs, queue } = lease;
    if (lease.renew && !this.#closed && now - renewedAt > lengthMs) {
      const blocked = `the event loop was blocked for up to ${seconds(now - renewedAt)}, and a lease of the queue ${queue} lasts ${seconds(lengthMs)}`;
      const why = `${blocked}. Move long computations to a worker thread, or set a longer visibility timeout.`;
      this.warn(lease, renewedAt - lease.grantedAt + lengthMs / 3 >= this.maxLeaseMs ? RAN_OUT : why);
    }
  }

  /** The broker has ended the lease. A handler goes on, but no longer than the lease could have lasted. */
  #lose(lease: Lease, why: string): void {
    this.#outlive(lease);
    if (!lease.detached && (lease.run !== undefined || lease.holder === "program")) {
      this.warn(lease, why);
    }
    this.#remove(lease, "lost");
  }

  /** The handler goes on without renewals, so `sweep` cannot cancel it. */
  #outlive(lease: Lease): void {
    lease.run?.cancelIn(lease.grantedAt + this.maxLeaseMs + lease.lengthMs - performance.now());
  }

  /** Logs a line about a message. */
  warn({ queue, messageId }: Lease, why: string, event = "a lease is lost"): void {
    this.#log.warn(event, { queue, id: formatId(messageId), why });
  }

  /** The broker has taken back the leases of a subscription. */
  loseSubscription(subscription: number): void {
    for (const lease of this.#held()) {
      if (lease.source === subscription) {
        this.#lose(lease, "its subscription has ended");
      }
    }
  }

  /**
   * Gives back what the program does not settle any more: of one subscription, but for what handlers work on, or everything that is not
   * detached. What it had taken costs an attempt, so that a message that always ends the program becomes a dead letter; of a fetch that is
   * the oldest one. What nobody had taken costs none.
   */
  giveBack(subscription?: number): void {
    const fetches = new Set<Source>();
    for (const lease of this.#held()) {
      if (lease.detached || (subscription !== undefined && (lease.source !== subscription || lease.holder === "handler"))) {
        continue;
      }
      const failed = typeof lease.source === "number" ? lease.holder !== "nobody" : !fetches.has(lease.source);
      fetches.add(lease.source);
      const isInterrupted = subscription === undefined && lease.loop !== undefined;
      const skipsBackoff = typeof lease.source === "number" && (lease.holder === "handler" || (isInterrupted && !lease.isRetry));
      this.#remove(lease, "lost");
      const nack = skipsBackoff ? INTERRUPTED : UNSETTLED;
      this.#write(failed ? nack : { opcode: Opcode.Release }, lease.id, undefined);
    }
  }

  /** Gives everything back uncounted that is neither detached nor claimable, because the connection is about to end. */
  release(): void {
    this.#noteSurvivors();
    for (const lease of this.#held()) {
      if (!lease.detached && !lease.renew) {
        this.#lose(lease, "the broker is going away");
        this.#write({ opcode: Opcode.Release }, lease.id, undefined);
      }
    }
  }

  /** A connection begins. Writes down the claims. */
  connected(): void {
    this.#closed = false;

    const queued = this.takeNotes();
    this.#notes = queued.filter(({ say }) => settles(say)).map((note) => ({ ...note, say: { ...note.say, claim: 0 } }));
    for (const lease of this.#held()) {
      lease.renewedAt = performance.now();
      const claim = typeof lease.source === "number" ? lease.source : FETCH_CLAIM;
      this.#write({ opcode: Opcode.ExtendVisibility, visibilityTimeoutMs: BigInt(lease.lengthMs), claim }, lease.id, undefined);
    }
    // Of the other notes only `extend` is still needed, and it has to follow its lease's claim.
    this.#notes.push(...queued.filter(({ say, waiters }) => !settles(say) && waiters !== undefined));
  }

  /** The connection is gone. Keeps the leases and notes that the next one can claim. */
  disconnected(): void {
    this.#noteSurvivors();
    for (const lease of this.#held()) {
      if (!lease.renew) {
        this.#lose(lease, CONNECTION_ENDED);
      } else if (lease.run === undefined && lease.holder !== "program") {
        this.#withdraw(lease);
      } else {
        this.#checkRenewed(lease, performance.now());
        this.#outlive(lease);
        beginWatching(lease);
      }
    }
    this.#closed = true;
  }

  /** The connection has ended before the answer to a note. An `extend` waits for the next one. */
  unanswered(note: Note, error: unknown): void {
    if (!settles(note.say)) {
      this.#notes.push(note);
    } else {
      failNote(note, error);
    }
  }

  /** Rejects the pending confirmations with `stale-lease`. Their notes stay queued for the next connection. */
  failWaiters(): void {
    this.#notes.filter(({ leases }) => leases.length > 0).forEach((note) => failNote(note, staleLease()));
  }

  #noteSurvivors(): void {
    this.#chain.values().forEach(({ handlers, run }) => run && handlers?.survive(run));
  }

  /** Gives up all leases and notes. */
  close(): void {
    this.#closed = true;
    for (const lease of this.#held()) {
      this.#lose(lease, CONNECTION_ENDED);
    }
    this.#byId = undefined;
    for (const note of this.takeNotes()) {
      failNote(note, staleLease());
    }
  }

  /** Whether there was something to end. */
  #end(lease: Lease): boolean {
    leaveLoop(lease);
    if (lease.state !== "held") {
      return false;
    }
    lease.throttle?.finish();
    this.#checkRenewed(lease, performance.now());
    this.#remove(lease, "settled");
    return true;
  }

  #remove(lease: Lease, state: Lease["state"]): void {
    // The run refers to the delivery, which the collector must be able to find.
    lease.run = undefined;
    if (lease.loop !== undefined) {
      beginWatching(lease);
    }
    lease.unwatched = undefined;
    lease.state = state;
    if (lease.link !== undefined) {
      lease.link.remove();
      lease.link = undefined;
      this.#count -= 1;
    }
    this.#byId?.delete(lease.id.join());
  }

  #write(say: Say, lease: Uint8Array, waiter: Waiter | undefined): void {
    const fits = (note: Note | undefined): note is Note =>
      note !== undefined && sameSay(note.say, say) && (note.waiters !== undefined) === (waiter !== undefined) && note.leases.length < NOTE_LEASES_MAX;
    // A confirmation also says that what was said before it has been heard, so it never joins an earlier note.
    const last = this.#notes.at(-1);
    const open = waiter === undefined ? this.#notes.find(fits) : fits(last) ? last : undefined;
    const note = open ?? { say, leases: [], waiters: waiter === undefined ? undefined : [] };
    if (open === undefined) {
      this.#notes.push(note);
    }
    note.leases.push(lease);
    if (waiter !== undefined) {
      note.waiters?.push(waiter);
    }
    this.#changed();
  }

  #expectSweep(at: number): void {
    if (this.#sweepDue === undefined || at < this.#sweepDue) {
      this.#sweepDue = at;
      this.#changed();
    }
  }
}

function beginWatching(lease: Lease): void {
  if (lease.unwatched !== undefined) {
    forgotten.register(lease.unwatched, lease);
    lease.unwatched = undefined;
  }
}

/** Whether the message waits behind others: in its subscription, or for a batch that cannot begin. */
function isWaiting({ holder, handlers, run, source }: Lease): boolean {
  return holder === "nobody" ? typeof source === "number" : run === undefined && handlers?.isFull === true;
}

/** The loop that has taken the message is done with it. */
export function leaveLoop(lease: Lease): void {
  lease.loop?.settled();
  lease.loop = undefined;
}

/** Whether it ends its leases. */
export function settles({ opcode }: Say): boolean {
  return opcode !== Opcode.ExtendVisibility && opcode !== Opcode.Progress;
}

/** Whether one frame can say both. A result and a report are about one lease each. */
function sameSay(a: Say, b: Say): boolean {
  if (a.result !== undefined || b.result !== undefined || a.opcode === Opcode.Progress) {
    return false;
  }
  const sameFailure = a.delayMs === b.delayMs && a.reason === b.reason && a.snooze === b.snooze && a.stack === b.stack;
  return a.opcode === b.opcode && sameFailure && a.visibilityTimeoutMs === b.visibilityTimeoutMs && a.waiting === b.waiting && a.claim === b.claim;
}

/** Tells all who wait for a note why it was not heard. */
export function failNote(note: Note, error: unknown): void {
  for (const waiter of note.waiters ?? []) {
    waiter.reject(error);
  }
}

/** The message of the frame that says it. The leases, which may be many, are written by hand. */
export function encodeNote(note: Note): Uint8Array {
  const isPlainAck = note.say === ACK && note.waiters === undefined;
  const rest = isPlainAck ? NO_FIELDS : encode(SettleSchema, { ...note.say, confirm: note.waiters !== undefined });
  const bytes = new Uint8Array(note.leases.reduce((sum, lease) => sum + 2 + lease.length, rest.length));
  let at = 0;
  for (const lease of note.leases) {
    bytes[at] = LEASE_IDS_FIELD_TAG;
    bytes[at + 1] = lease.length;
    bytes.set(lease, at + 2);
    at += 2 + lease.length;
  }
  bytes.set(rest, at);
  return bytes;
}
