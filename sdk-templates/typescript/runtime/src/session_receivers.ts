// The subscriptions and responders of one connection: opens and ends them, and hands them their messages and calls.

import { decodeDeliver } from "./delivery_decoder.js";
import { encode } from "./encode.js";
import { type QwerqError, fromWire } from "./errors.js";
import { type Exchange, type What, decode, tooLarge } from "./exchange.js";
import { type Frame, encodeFrame } from "./frame.js";
import type { Leases } from "./lease.js";
import { warnOfContract } from "./log.js";
import * as Opcode from "./opcode.js";
import type { Answer, Receiver, Work } from "./request.js";
import { INVALID_REPLY, NOT_STARTED, wireError } from "./responder.js";
import {
  type Call,
  CallResponseSchema,
  CallSchema,
  ConsumeAckSchema,
  CreditSchema,
  SettleSchema,
  UnsubscribeSchema,
  type Error as WireError,
} from "./wire_pb.js";

/** How long a subscription waits before it tries again what the broker could not do just then. */
const RESUBSCRIBE_PAUSE_MS = 1_000;

/** The subscriptions and responders of one connection. */
export class Receivers {
  readonly #work: Work;
  readonly #exchange: Exchange;
  readonly #leases: Leases;
  /** Subscriptions that the broker has been told to end: what it sent before it heard that still comes. */
  readonly #ending = new Map<number, Receiver>();
  /** Subscriptions whose CONSUME waits for the next write, so that it can say whether handlers take their messages. */
  readonly #opening: Receiver[] = [];
  #onEnded: (() => void) | undefined;

  constructor(work: Work, exchange: Exchange, leases: Leases) {
    this.#work = work;
    this.#exchange = exchange;
    this.#leases = leases;
  }

  /** Opens a subscription. */
  open(receiver: Receiver): void {
    this.#opening.push(receiver);
    this.#exchange.wake();
  }

  sendOpening(): void {
    if (this.#opening.length > 0) {
      this.#opening.splice(0).forEach((receiver) => this.sendConsume(receiver));
    }
  }

  /** Ends a subscription, whose leases run on until they are settled; resolves when the broker has agreed. */
  unsubscribe(receiver: Receiver): Promise<void> {
    return new Promise((resolve, reject) => {
      this.sendOpening();
      this.#ending.set(receiver.number, receiver);
      const message = encode(UnsubscribeSchema, { subscription: receiver.number, keepLeases: true });
      const done = (error?: QwerqError): void => (error === undefined ? resolve() : reject(error));
      this.#exchange.send(Opcode.Unsubscribe, message, { kind: "unsubscribe", receiver, done });
      this.#exchange.wake();
    });
  }

  unsubscribed({ receiver, done }: What & { kind: "unsubscribe" }, error?: QwerqError): void {
    this.#ending.delete(receiver.number);
    this.checkEnded();
    done(error);
  }

  /** Calls back when nothing more can come for subscriptions that were ended; the last one who asks is told. */
  whenEnded(act: () => void): void {
    this.#onEnded = act;
    this.checkEnded();
  }

  checkEnded(): void {
    if (this.#ending.size === 0 || this.#exchange.isOver) {
      const act = this.#onEnded;
      this.#onEnded = undefined;
      act?.();
    }
  }

  /** Grants a subscription credit. */
  credit(subscription: number, prefetch: number, prefetchBytes: number): void {
    this.sendOpening();
    const message = encode(CreditSchema, { subscription, prefetch, prefetchBytes: BigInt(prefetchBytes) });
    this.#exchange.put(encodeFrame(Opcode.Credit, undefined, message));
    this.#exchange.wake();
  }

  sendConsume(receiver: Receiver): void {
    this.#exchange.send(Opcode.Consume, receiver.consume(), { kind: "consume", receiver });
  }

  /** CONSUME_ACK has come. */
  opened(receiver: Receiver, frame: Frame): void {
    const ack = decode(ConsumeAckSchema, frame);
    if (ack.contractUnknown) {
      warnOfContract(this.#work.log, receiver.queue);
    }
    receiver.wasOpen = true;
    receiver.opened(ack);
  }

  onMessage(frame: Frame): void {
    const deliver = decodeDeliver(frame.payload);
    const receiver = this.#work.receivers.get(deliver.subscription);
    if (receiver === undefined) {
      // They crossed an UNSUBSCRIBE.
      this.release(deliver.messages.map((message) => message.leaseId));
    } else {
      receiver.delivered(deliver.messages, this.#leases);
    }
  }

  onCall(frame: Frame): void {
    const call = decode(CallSchema, frame);
    this.#work.log.warnFromBroker(call.queue, call.warning);
    const answer = (response: Answer): void => {
      if (!this.#exchange.isOver) {
        this.#exchange.put(encodeFrame(Opcode.CallResponse, undefined, this.#encodeAnswer(call, response)));
        this.#exchange.unconfirmed = true;
        this.#exchange.wake();
      }
    };
    // One that crossed an UNSUBSCRIBE is answered like any other: the broker would not give it to somebody else.
    const receiver = this.#work.receivers.get(call.subscription) ?? this.#ending.get(call.subscription);
    if (receiver === undefined) {
      answer(NOT_STARTED);
    } else {
      receiver.called(call, answer);
    }
  }

  /** What cannot be sent is an error for its caller only: the connection has other calls, and leases. */
  #encodeAnswer({ callId, queue }: Call, answer: Answer): Uint8Array {
    let error: unknown;
    try {
      const bytes = encode(CallResponseSchema, { ...answer, callId });
      if (this.#exchange.fits(bytes)) {
        return bytes;
      }
      error = tooLarge(bytes.length);
    } catch (unwritable) {
      error = unwritable;
    }
    this.#work.log.warn(INVALID_REPLY, { queue, thrown: error });
    return encode(CallResponseSchema, { callId, error: wireError(error) });
  }

  /** Gives back messages that nobody takes. */
  release(leases: readonly Uint8Array[]): void {
    const leaseIds = leases.filter((lease) => lease.length > 0);
    if (leaseIds.length > 0) {
      this.#exchange.put(encodeFrame(Opcode.Release, undefined, encode(SettleSchema, { leaseIds })));
      this.#exchange.unconfirmed = true;
    }
  }

  /**
   * A subscription tries again what the broker cannot do just now, and else ends with what the broker says. A broker without room for the group
   * of a new one is no matter of a moment.
   */
  onConsumeRefused(receiver: Receiver, error: QwerqError): void {
    if ((receiver.wasOpen || error.code !== "storage-full") && error.retryable && this.#work.receivers.has(receiver.number)) {
      this.#exchange.after(error.retryAfterMs ?? RESUBSCRIBE_PAUSE_MS, () => {
        if (this.#work.receivers.has(receiver.number)) {
          this.sendConsume(receiver);
        }
      });
    } else {
      this.#work.receivers.delete(receiver.number);
      receiver.ended(error);
    }
  }

  endSubscription(number: number, reason: WireError | undefined): void {
    this.#leases.loseSubscription(number);
    const receiver = this.#work.receivers.get(number);
    this.#work.receivers.delete(number);
    if (receiver !== undefined) {
      this.#work.log.warn("the broker has ended a subscription", { queue: receiver.queue, why: reason?.message ?? "it gave no reason" });
    }
    receiver?.ended(reason === undefined ? undefined : fromWire(reason));
  }
}
