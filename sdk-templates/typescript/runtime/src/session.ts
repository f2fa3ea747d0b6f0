// One connection, from HELLO_ACK to its end: turns work into frames and frames into results.
//
// What outlives a connection (open subscriptions, work that was never sent) is in `Work`, which the next session takes over.
// Frames collect until the event loop has run what is ready, and leave in one write.

import { fromBinary } from "@bufbuild/protobuf";
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { decodeDeliver, decodeFetched } from "./delivery_decoder.js";
import { encode } from "./encode.js";
import { ClosedError, DisconnectedError, ProtocolError, type QwerqError, RefusedError, callLost, fromWire, staleLease } from "./errors.js";
import { unsupported } from "./flow_control.js";
import { type Frame, FrameDecoder, encodeFrame } from "./frame.js";
import { BATCH_BYTES_MAX, type Batch, type Batcher, batchOf, inTime, keep, refusedOnce, resolveAll, withoutFlowControl } from "./publish_batch.js";
import { Leases, type Note, encodeNote, failNote } from "./lease.js";
import { seconds } from "./log.js";
import * as Opcode from "./opcode.js";
import { type Item, decodePublishAck, encodePublish } from "./publish.js";
import type { Answer, Receiver, Request, Work } from "./request.js";
import { NOT_STARTED, wireError } from "./responder.js";
import { type Successor, decodeSuccessors } from "./successors.js";
import type { Transport } from "./transport.js";
import { defer } from "./turns.js";
import {
  type Call,
  CallResponseSchema,
  CallSchema,
  CancelSchema,
  ConsumeAckSchema,
  CreditSchema,
  ErrorSchema,
  GoAwaySchema,
  RecallSchema,
  SettleSchema,
  SettledSchema,
  SubscriptionEndedSchema,
  UnsubscribeSchema,
  type Error as WireError,
} from "./wire_pb.js";

/** Bytes that may wait for the transport before publishes are left in their batchers. */
const OUT_BYTES_MAX = 1024 * 1024;

/** How often a publish or request is sent again after `overloaded` before the caller gets to know. */
const OVERLOADED_RETRIES_MAX = 10;

/** How long to wait after `overloaded` when the broker does not say. */
const OVERLOADED_PAUSE_MS = 50;

/** How long a subscription waits before it tries again what the broker could not do just then. */
const RESUBSCRIBE_PAUSE_MS = 1_000;

/** How long after GOAWAY what is in flight may take. */
const DRAIN_LIMIT_MS = 5_000;

/** The longest that a timer may be late before what it says about silence is doubted. */
const TIMER_LATE_MS = 1_000;

/** How long a node of a cluster may be silent, while something is expected of it, before it is asked whether it is there. */
const ASK_AFTER_MS = 1_000;

const REQUEST_ID_MAX = 0xffff_ffff;

/** What HELLO_ACK settled. */
export interface Agreed {
  readonly maxFrameBytes: number;
  /** PUBLISH frames that may be unanswered, and their bytes. */
  readonly windowRequests: number;
  readonly windowBytes: number;
  /** After so long without a word this side sends a heartbeat. */
  readonly heartbeatMs: number;
  /** After so long without a word from the broker it counts as dead. */
  readonly silenceMs: number;
  readonly session: string;
  readonly brokerVersion: string;
  /** The broker is a node of a cluster, so that another one may take over. */
  readonly cluster: boolean;
  /** The broker knows lanes, priorities, limits and delay keys. */
  readonly flowControl: boolean;
}

/** How a session ended: closed by this side, sent away by the broker (perhaps to a leader, as the details say), or lost. */
export type Exit = { how: "closed" } | { how: "goaway"; details: Readonly<Record<string, string>> } | { how: "lost"; why: unknown };

type What =
  | { kind: "publish"; batcher: Batcher; batch: Batch }
  | { kind: "request"; request: Request }
  | { kind: "cancelled" }
  | { kind: "consume"; receiver: Receiver }
  | { kind: "unsubscribe"; receiver: Receiver; done: (error?: QwerqError) => void }
  | { kind: "note"; note: Note };

const FORGOTTEN: What = { kind: "cancelled" };

/** A correlated frame without an answer; `end` is where it ends in the stream of bytes. */
interface Sent {
  readonly end: number;
  what: What;
}

/** One connection. */
export class Session {
  readonly agreed: Agreed;
  readonly leases: Leases;
  readonly #work: Work;
  readonly #transport: Transport;
  readonly #decoder: FrameDecoder;
  readonly #exit: (exit: Exit) => void;
  readonly #sent = new Map<number, Sent>();
  /** Subscriptions that the broker has been told to end: what it sent before it heard that still comes. */
  readonly #ending = new Map<number, Receiver>();
  /** Subscriptions whose CONSUME waits for the next write, so that it can say whether handlers take their messages. */
  readonly #opening: Receiver[] = [];
  #onEnded: (() => void) | undefined;
  #later: { readonly at: number; act(): void }[] = [];
  #out: Uint8Array[] = [];
  #outBytes = 0;
  #queued = 0;
  #written = 0;
  #blocked = false;
  #publishing = 0;
  #publishingBytes = 0;
  #lastId = 0;
  #unconfirmed = false;
  #scheduled = false;
  #heardAt: number;
  #saidAt: number;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #timerAt = Infinity;
  /** The broker was silent for too long when a timer ran late; the next word, or the next look, decides. */
  #doubtful = false;
  /** The other nodes of the cluster, and whether nothing was heard since this one was asked for them. */
  #others: readonly Successor[] = [];
  #asked = false;
  #draining: { until: number; leader: string } | undefined;
  #answeredAt: number;
  #gaveBack = false;
  #done = false;
  #over = false;

  constructor(work: Work, transport: Transport, decoder: FrameDecoder, agreed: Agreed, maxLeaseMs: number, exit: (exit: Exit) => void) {
    this.#work = work;
    this.#transport = transport;
    this.#decoder = decoder;
    this.#exit = exit;
    this.agreed = agreed;
    this.leases = new Leases(maxLeaseMs, work.log, () => this.wake());
    decoder.limit = agreed.maxFrameBytes;
    this.#heardAt = performance.now();
    this.#saidAt = this.#heardAt;
    this.#answeredAt = this.#heardAt;
  }

  /** When the broker last answered something. */
  get answeredAt(): number {
    return this.#answeredAt;
  }

  /** Opens the subscriptions again, takes in what has been read already, and sends what waits. */
  start(): void {
    for (const receiver of this.#work.receivers.values()) {
      this.#sendConsume(receiver);
    }
    this.#arm();
    this.received(new Uint8Array(0));
    if (this.agreed.cluster) {
      this.#askWhoIsThere();
    }
    this.wake();
  }

  /** Any frame is an answer, and this one also says where the others are. */
  #askWhoIsThere(): void {
    this.#asked = true;
    this.#put(encodeFrame(Opcode.ClusterStatus, this.#nextId(), new Uint8Array(0)));
    this.wake();
  }

  /** Who may lead instead, while this node does not answer. It is asked when it has said nothing for a while. */
  successors(): readonly Successor[] {
    const expects = this.#draining === undefined && this.#sent.size + this.#work.receivers.size > 0;
    if (!expects || performance.now() < this.#heardAt + ASK_AFTER_MS) {
      return [];
    }
    if (this.#asked) {
      return this.#others;
    }
    this.#askWhoIsThere();
    return [];
  }

  /** There is work. It is done when the event loop has run what is ready, so that it shares a write. */
  wake(): void {
    if (!this.#scheduled && !this.#over) {
      this.#scheduled = true;
      defer(() => {
        this.#scheduled = false;
        this.#pump();
      });
    }
  }

  /** Does now what is due, and writes what waits. */
  catchUp(): void {
    if (!this.#over) {
      this.#keepTime(performance.now(), this.agreed.heartbeatMs);
      this.#pump();
    }
  }

  /** Bytes have arrived. */
  received(bytes: Uint8Array): void {
    if (this.#over) {
      return;
    }
    this.#heardAt = performance.now();
    this.#asked = false;
    try {
      this.#decoder.push(bytes);
      for (let frame = this.#decoder.next(); frame !== undefined && !this.#over; frame = this.#decoder.next()) {
        this.#receive(frame);
      }
    } catch (error) {
      this.lost(error);
      return;
    }
    if (this.#over) {
      return;
    }
    this.#doubtful = false;
    // The timers of a page in a hidden tab run once a minute, so what is due is done when the broker says something. It does so as often as
    // it wants to hear something: the half of that keeps both from waiting for each other.
    this.#keepTime(this.#heardAt, this.agreed.heartbeatMs / 2);
    this.wake();
  }

  /** The transport takes bytes again. */
  drained(): void {
    this.#blocked = false;
    this.wake();
  }

  /** Opens a subscription. */
  open(receiver: Receiver): void {
    this.#opening.push(receiver);
    this.wake();
  }

  #sendOpening(): void {
    if (this.#opening.length > 0) {
      this.#opening.splice(0).forEach((receiver) => this.#sendConsume(receiver));
    }
  }

  /** Ends a subscription, whose leases run on until they are settled; resolves when the broker has agreed. */
  unsubscribe(receiver: Receiver): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#sendOpening();
      this.#ending.set(receiver.number, receiver);
      const message = encode(UnsubscribeSchema, { subscription: receiver.number, keepLeases: true });
      const done = (error?: QwerqError): void => (error === undefined ? resolve() : reject(error));
      this.#send(Opcode.Unsubscribe, message, { kind: "unsubscribe", receiver, done });
      this.wake();
    });
  }

  #unsubscribed({ receiver, done }: What & { kind: "unsubscribe" }, error?: QwerqError): void {
    this.#ending.delete(receiver.number);
    this.#checkEnded();
    done(error);
  }

  /** Calls back when nothing more can come for subscriptions that were ended; the last one who asks is told. */
  whenEnded(act: () => void): void {
    this.#onEnded = act;
    this.#checkEnded();
  }

  #checkEnded(): void {
    if (this.#ending.size === 0 || this.#over) {
      const act = this.#onEnded;
      this.#onEnded = undefined;
      act?.();
    }
  }

  /** Grants a subscription credit. */
  credit(subscription: number, prefetch: number, prefetchBytes: number): void {
    this.#sendOpening();
    const message = encode(CreditSchema, { subscription, prefetch, prefetchBytes: BigInt(prefetchBytes) });
    this.#put(encodeFrame(Opcode.Credit, undefined, message));
    this.wake();
  }

  /** Nobody waits for the request any more. */
  cancel(request: Request): void {
    const { id } = request;
    const sent = id === undefined ? undefined : this.#sent.get(id);
    if (id !== undefined && sent?.what.kind === "request" && sent.what.request === request) {
      sent.what = FORGOTTEN;
      this.#put(encodeFrame(Opcode.Cancel, undefined, encode(CancelSchema, { requestId: id })));
      this.wake();
    }
  }

  /** Those that wait for messages get none any more. */
  stopFetches(): void {
    for (const { what } of this.#sent.values()) {
      if (what.kind === "request" && what.request.opcode === Opcode.Fetch) {
        this.cancel(what.request);
        what.request.reject(new ClosedError());
      }
    }
  }

  #pump(): void {
    if (this.#over) {
      return;
    }
    this.#sendOpening();
    if (this.leases.takeWithdrawn()) {
      this.#work.receivers.forEach((receiver) => receiver.prune?.());
    }
    this.#sayNotes();
    this.#sendRequests();
    this.#publishBatches();
    this.#finishClosing();
    this.#flush();
    this.#leaveWhenDone();
    this.#arm();
  }

  #sayNotes(): void {
    for (const note of this.leases.takeNotes()) {
      this.#say(note);
    }
  }

  #say(note: Note): void {
    const payload = encodeNote(note);
    if (note.waiters === undefined) {
      this.#put(encodeFrame(note.say.opcode, undefined, payload));
      this.#unconfirmed ||= note.say.opcode !== Opcode.ExtendVisibility;
    } else {
      this.#send(note.say.opcode, payload, { kind: "note", note });
      this.#unconfirmed = false;
    }
  }

  /** Requests that the transport does not take yet wait where they can be cancelled. */
  #sendRequests(): void {
    for (const request of this.#work.requests) {
      if (this.#draining !== undefined || this.#blocked || this.#outBytes >= OUT_BYTES_MAX) {
        return;
      }
      this.#work.requests.delete(request);
      this.#sendRequest(request);
    }
  }

  #sendRequest(request: Request): void {
    if (request.cancelled) {
      return;
    }
    if (request.flowControl !== undefined && !this.agreed.flowControl) {
      request.reject(unsupported(request.flowControl, false));
      return;
    }
    if (request.payload.length + 4 > this.agreed.maxFrameBytes) {
      request.reject(tooLarge(request.payload.length));
      return;
    }
    request.id = this.#send(request.opcode, request.payload, { kind: "request", request });
  }

  #sendConsume(receiver: Receiver): void {
    this.#send(Opcode.Consume, receiver.consume(), { kind: "consume", receiver });
  }

  /** Turns waiting batches into PUBLISH frames, queue after queue, as far as window and transport allow. */
  #publishBatches(): void {
    while (this.#draining === undefined && this.#mayPublish()) {
      const batcher = this.#work.batchers.shift();
      if (batcher === undefined) {
        return;
      }
      const taken = batcher.take();
      const timely = taken && inTime(taken);
      const batch = this.agreed.flowControl ? timely : timely && withoutFlowControl(timely);
      batcher.listed = !batcher.empty;
      if (batcher.listed) {
        this.#work.batchers.push(batcher);
      }
      if (batch !== undefined) {
        this.#sendPublish(batcher, batch);
      }
    }
  }

  #mayPublish(): boolean {
    const room =
      this.#publishing < this.agreed.windowRequests && this.#publishingBytes + BATCH_BYTES_MAX < this.agreed.windowBytes;
    return !this.#blocked && this.#outBytes < OUT_BYTES_MAX && (this.#publishing === 0 || room);
  }

  #sendPublish(batcher: Batcher, batch: Batch): void {
    const items = batch.entries.map((entry) => entry.item);
    const payload = encodePublish(batcher.queue, batcher.contract, items, batch.atomic);
    if (payload.length + 4 > this.agreed.maxFrameBytes) {
      resolveAll(batch, tooLarge(payload.length));
      return;
    }
    for (const entry of batch.entries) {
      entry.state = "sent";
    }
    this.#publishing += 1;
    this.#publishingBytes += batch.bytes;
    this.#send(Opcode.Publish, payload, { kind: "publish", batcher, batch });
  }

  /** A closing client gives back what it holds when all else is answered, and has that confirmed. */
  #finishClosing(): void {
    const { closing, requests, batchers } = this.#work;
    if (!closing || this.#done) {
      return;
    }
    for (const { what } of this.#sent.values()) {
      // What may wait for others is not waited for.
      if (what.kind === "request" && what.request.mayWait) {
        this.cancel(what.request);
        what.request.reject(new DisconnectedError(true));
      }
    }
    if (this.#sent.size > 0 || requests.size > 0 || batchers.length > 0 || this.#later.length > 0) {
      return;
    }
    if (!this.#gaveBack) {
      this.#gaveBack = true;
      this.leases.giveBack();
      this.#sayNotes();
    }
    if (this.#unconfirmed) {
      this.#say(this.leases.confirmAll());
    } else {
      this.#done = true;
    }
  }

  #leaveWhenDone(): void {
    const quiet = this.#sent.size === 0 && this.#outBytes === 0;
    if (this.#draining !== undefined) {
      if ((quiet && this.leases.held === 0 && this.#work.calls.size === 0) || performance.now() >= this.#draining.until) {
        const { leader } = this.#draining;
        // A broker that leaves is no failure of whoever works on a message.
        this.leases.release();
        this.#sayNotes();
        this.#flush();
        this.#finish({ how: "goaway", details: { leader } }, () => this.#transport.close());
      }
    } else if (this.#done && quiet) {
      this.#finish({ how: "closed" }, () => this.#transport.close());
    }
  }

  #send(opcode: number, payload: Uint8Array, what: What): number {
    const id = this.#nextId();
    this.#put(encodeFrame(opcode, id, payload));
    this.#sent.set(id, { end: this.#queued, what });
    return id;
  }

  #nextId(): number {
    do {
      this.#lastId = this.#lastId >= REQUEST_ID_MAX ? 1 : this.#lastId + 1;
    } while (this.#sent.has(this.#lastId));
    return this.#lastId;
  }

  #put(frame: Uint8Array): void {
    this.#out.push(frame);
    this.#outBytes += frame.length;
    this.#queued += frame.length;
  }

  #flush(): void {
    if (this.#outBytes === 0 || this.#over) {
      return;
    }
    const [only, ...others] = this.#out;
    const bytes = only !== undefined && others.length === 0 ? only : joined(this.#out, this.#outBytes);
    this.#written += this.#outBytes;
    this.#out = [];
    this.#outBytes = 0;
    this.#saidAt = this.#checkSilence();
    this.#blocked = !this.#transport.write(bytes);
  }

  /** Says so if this side has missed its heartbeats. Gives the time. */
  #checkSilence(): number {
    const now = performance.now();
    const { silenceMs } = this.agreed;
    if (now - this.#saidAt > silenceMs) {
      const why = `the client sent nothing for ${seconds(now - this.#saidAt)}, and the broker ends the connection and its leases after ${seconds(silenceMs)}`;
      this.#work.log.warn("the event loop was blocked", { why: `${why}. Move long computations to a worker thread.` });
    }
    return now;
  }

  #receive(frame: Frame): void {
    switch (frame.opcode) {
      case Opcode.Message:
        return this.#onMessage(frame);
      case Opcode.Call:
        return this.#onCall(frame);
      case Opcode.Recall:
        return this.leases.recall(decode(RecallSchema, frame).leaseIds);
      case Opcode.Heartbeat:
      case Opcode.SchemaChanged:
        return;
      case Opcode.GoAway:
        return this.#onGoAway(frame);
      case Opcode.ClusterStatusResponse:
        this.#others = decodeSuccessors(frame.payload);
        return;
      case Opcode.Error:
        return frame.requestId === undefined
          ? this.#onStatement(decode(ErrorSchema, frame))
          : this.#onError(frame.requestId, decode(ErrorSchema, frame));
      case Opcode.SubscriptionEnded:
        if (frame.requestId === undefined) {
          const ended = decode(SubscriptionEndedSchema, frame);
          return this.#endSubscription(ended.subscription, ended.reason);
        }
        return this.#onReply(frame.requestId, frame);
      default:
        // Frames of opcodes that are newer than this client are nothing to it.
        return frame.requestId === undefined ? undefined : this.#onReply(frame.requestId, frame);
    }
  }

  #onMessage(frame: Frame): void {
    const deliver = decodeDeliver(frame.payload);
    const receiver = this.#work.receivers.get(deliver.subscription);
    if (receiver === undefined) {
      // They crossed an UNSUBSCRIBE.
      this.#release(deliver.messages.map((message) => message.leaseId));
    } else {
      receiver.delivered(deliver.messages, this.leases);
    }
  }

  #onCall(frame: Frame): void {
    const call = decode(CallSchema, frame);
    const answer = (response: Answer): void => {
      if (!this.#over) {
        this.#put(encodeFrame(Opcode.CallResponse, undefined, this.#encodeAnswer(call, response)));
        this.#unconfirmed = true;
        this.wake();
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
  #encodeAnswer({ callId }: Call, answer: Answer): Uint8Array {
    let error: unknown;
    try {
      const bytes = encode(CallResponseSchema, { ...answer, callId });
      if (bytes.length + 4 <= this.agreed.maxFrameBytes) {
        return bytes;
      }
      error = tooLarge(bytes.length);
    } catch (unwritable) {
      error = unwritable;
    }
    return encode(CallResponseSchema, { callId, error: wireError(error) });
  }

  #onGoAway(frame: Frame): void {
    const { leader } = decode(GoAwaySchema, frame);
    if (!this.#work.closing) {
      this.#draining ??= { until: performance.now() + DRAIN_LIMIT_MS, leader };
    }
  }

  /** The broker does not lead any more: whatever it had been asked may be done or not, and another one is to be asked. */
  #depose({ details }: QwerqError): void {
    this.#finish({ how: "goaway", details }, () => this.#transport.destroy());
  }

  #onReply(id: number, frame: Frame): void {
    const what = this.#forget(id);
    switch (what?.kind) {
      case undefined:
      case "cancelled":
        return this.#onOrphan(frame);
      case "publish":
        expect(frame, Opcode.PublishAck);
        return this.#onPublishAck(what.batcher, what.batch, decodePublishAck(frame.payload));
      case "request":
        expect(frame, what.request.expect);
        return what.request.resolve({ payload: frame.payload, leases: this.leases });
      case "consume": {
        expect(frame, Opcode.ConsumeAck);
        const ack = decode(ConsumeAckSchema, frame);
        if (ack.contractUnknown) {
          this.#warnOfContract(what.receiver.queue);
        }
        what.receiver.wasOpen = true;
        return what.receiver.opened(ack);
      }
      case "unsubscribe":
        expect(frame, Opcode.SubscriptionEnded);
        return this.#unsubscribed(what);
      case "note": {
        const settled = decode(SettledSchema, frame);
        const refused = new Map(settled.refused.map((lease) => [lease.index, lease.error]));
        what.note.waiters?.forEach((waiter, index) => {
          if (refused.has(index)) {
            const error = refused.get(index);
            waiter.reject(error === undefined ? staleLease() : fromWire(error));
          } else {
            waiter.resolve();
          }
        });
      }
    }
  }

  /** Messages that nobody fetches any more go back uncounted. */
  #onOrphan(frame: Frame): void {
    if (frame.opcode === Opcode.Fetched) {
      this.#release(decodeFetched(frame.payload).map((message) => message.leaseId));
    }
  }

  #release(leases: readonly Uint8Array[]): void {
    const leaseIds = leases.filter((lease) => lease.length > 0);
    if (leaseIds.length > 0) {
      this.#put(encodeFrame(Opcode.Release, undefined, encode(SettleSchema, { leaseIds })));
      this.#unconfirmed = true;
    }
  }

  #warnOfContract(queue: string): void {
    const why = "it checks messages against the active version. Register the contract, or run `qwer-q gen` again.";
    this.#work.log.warn("the broker does not know the contract of this program", { queue, why });
  }

  #onPublishAck(batcher: Batcher, batch: Batch, results: ReturnType<typeof decodePublishAck>): void {
    const { entries } = batch;
    if (results.length !== entries.length) {
      resolveAll(batch, new DisconnectedError(true));
      throw new ProtocolError("malformed-message", "PUBLISH_ACK has too few or too many results");
    }
    const deposed = results.find((result): result is QwerqError => result instanceof Error && result.code === "not-leader");
    if (deposed !== undefined) {
      const rest = this.#survivors(batch, new DisconnectedError(true));
      if (rest !== undefined) {
        this.#putBack([{ batcher, batch: rest }]);
      }
      return this.#depose(deposed);
    }
    if (results.some((result) => !(result instanceof Error) && result.contractUnknown)) {
      this.#warnOfContract(batcher.queue);
    }
    const again = batch.refused < OVERLOADED_RETRIES_MAX && !batch.atomic;
    const overloaded: number[] = [];
    let pauseMs: number | undefined;
    results.forEach((result, at) => {
      if (again && result instanceof Error && result.code === "overloaded") {
        overloaded.push(at);
        pauseMs = Math.max(pauseMs ?? 0, result.retryAfterMs ?? OVERLOADED_PAUSE_MS);
      } else {
        entries[at]?.done(result);
      }
    });
    if (pauseMs !== undefined) {
      const part = refusedOnce({ ...batch, entries: entries.filter((_, at) => overloaded.includes(at)) });
      this.#after(pauseMs, () => this.#putBack([{ batcher, batch: part }]));
    }
  }

  #onError(id: number, wire: WireError): void {
    const error = fromWire(wire);
    if (error.code === "not-leader") {
      // The request stays among those that wait for an answer, as on a lost connection.
      return this.#depose(error);
    }
    const what = this.#forget(id);
    const overloaded = error.code === "overloaded";
    const pauseMs = error.retryAfterMs ?? OVERLOADED_PAUSE_MS;
    switch (what?.kind) {
      case undefined:
      case "cancelled":
        return;
      case "publish":
        if (overloaded && what.batch.refused < OVERLOADED_RETRIES_MAX) {
          const batch = refusedOnce(what.batch);
          return this.#after(pauseMs, () => this.#putBack([{ batcher: what.batcher, batch }]));
        }
        return resolveAll(what.batch, error);
      case "request":
        if (overloaded && !what.request.mayWait && what.request.refused < OVERLOADED_RETRIES_MAX) {
          what.request.refused += 1;
          return this.#after(pauseMs, () => this.#work.requests.add(what.request));
        }
        return what.request.reject(error);
      case "consume":
        return this.#onConsumeRefused(what.receiver, error);
      case "unsubscribe":
        return this.#unsubscribed(what, error.code === "unknown-subscription" ? undefined : error);
      case "note":
        return failNote(what.note, error);
    }
  }

  /**
   * A subscription tries again what the broker cannot do just now, and else ends with what the broker says. A broker without room for the group
   * of a new one is no matter of a moment.
   */
  #onConsumeRefused(receiver: Receiver, error: QwerqError): void {
    if ((receiver.wasOpen || error.code !== "storage-full") && error.retryable && this.#work.receivers.has(receiver.number)) {
      this.#after(error.retryAfterMs ?? RESUBSCRIBE_PAUSE_MS, () => {
        if (this.#work.receivers.has(receiver.number)) {
          this.#sendConsume(receiver);
        }
      });
    } else {
      this.#work.receivers.delete(receiver.number);
      receiver.ended(error);
    }
  }

  /** An ERROR that answers no request: about a subscription, about the connection, or about a frame that has no answer. */
  #onStatement(error: WireError): void {
    if (error.subscription !== undefined) {
      this.#endSubscription(error.subscription, error);
      return;
    }
    const stated = fromWire(error);
    if (stated instanceof ProtocolError) {
      throw stated;
    }
    if (stated.code === "not-leader") {
      this.#depose(stated);
    }
  }

  #endSubscription(number: number, reason: WireError | undefined): void {
    this.leases.loseSubscription(number);
    const receiver = this.#work.receivers.get(number);
    this.#work.receivers.delete(number);
    if (receiver !== undefined) {
      this.#work.log.warn("the broker has ended a subscription", { queue: receiver.queue, why: reason?.message ?? "it gave no reason" });
    }
    receiver?.ended(reason === undefined ? undefined : fromWire(reason));
  }

  #forget(id: number): What | undefined {
    const sent = this.#sent.get(id);
    const what = sent?.what;
    this.#sent.delete(id);
    if (sent !== undefined) {
      // V8 keeps the tables that a Map has outgrown for long, and with them whatever their entries refer to.
      sent.what = FORGOTTEN;
    }
    this.#answeredAt = this.#heardAt;
    if (what?.kind === "publish") {
      this.#publishing -= 1;
      this.#publishingBytes -= what.batch.bytes;
    }
    return what;
  }

  /** Does something after a pause, unless the connection is gone by then: then it is done at once, for the next one. */
  #after(ms: number, act: () => void): void {
    this.#later.push({ at: performance.now() + ms, act });
    this.wake();
  }

  #putBack(batches: readonly { batcher: Batcher; batch: Batch }[]): void {
    for (const { batcher, batch } of [...batches].reverse()) {
      const wanted = batch.entries.filter((entry) => !entry.unwanted && entry.state !== "cancelled");
      batch.entries.filter((entry) => entry.unwanted).forEach((entry) => entry.done(new DisconnectedError(true)));
      if (wanted.length === 0) {
        continue;
      }
      for (const entry of wanted) {
        entry.state = "waiting";
        entry.maybeStored = batch.lostAt !== undefined;
      }
      batcher.putBack([wanted.length === batch.entries.length ? batch : batchOf(wanted, batch.atomic, batch.refused, batch.lostAt)]);
      if (!batcher.listed) {
        batcher.listed = true;
        this.#work.batchers.unshift(batcher);
      }
    }
  }

  /** Sets the timer to the next thing that time demands. */
  #arm(): void {
    if (this.#over) {
      return;
    }
    let due = Math.min(
      this.#saidAt + this.agreed.heartbeatMs,
      this.#heardAt + this.agreed.silenceMs,
      this.leases.sweepDue ?? Infinity,
      this.#draining?.until ?? Infinity,
    );
    for (const { at } of this.#later) {
      due = Math.min(due, at);
    }
    if (due < this.#timerAt) {
      clearTimeout(this.#timer);
      this.#timerAt = due;
      this.#timer = setTimeout(() => this.#tick(), Math.max(0, Math.ceil(due - performance.now())));
    }
  }

  #tick(): void {
    const now = performance.now();
    const isLate = now - this.#timerAt > TIMER_LATE_MS;
    this.#timerAt = Infinity;
    if (now >= this.#heardAt + this.agreed.silenceMs) {
      if (!isLate || this.#doubtful) {
        this.lost(new Error(`the broker was silent for ${this.agreed.silenceMs} ms`));
        return;
      }
      // The computer slept, or something kept the event loop busy: what the broker has said meanwhile is read after this.
      this.#doubtful = true;
      this.#heardAt = now - this.agreed.silenceMs + TIMER_LATE_MS;
    }
    this.#keepTime(now, this.agreed.heartbeatMs);
    this.#pump();
  }

  /** Does what is due. A heartbeat is when this side has said nothing for so long. */
  #keepTime(now: number, silentMs: number): void {
    this.leases.sweep(now);
    if (this.#later.some(({ at }) => at <= now)) {
      const due = this.#later.filter(({ at }) => at <= now);
      this.#later = this.#later.filter(({ at }) => at > now);
      due.forEach(({ act }) => act());
    }
    if (now >= this.#saidAt + silentMs && this.#outBytes === 0) {
      if (this.#blocked) {
        // A transport that takes nothing is not helped by more.
        this.#saidAt = now;
      } else {
        this.#put(encodeFrame(Opcode.Heartbeat, undefined, new Uint8Array(0)));
      }
    }
  }

  /** Closes at once: the transport is closed, or no good any more. */
  lost(why?: unknown): void {
    this.#finish({ how: "lost", why }, () => this.#transport.destroy());
  }

  #finish(exit: Exit, close: () => void): void {
    if (this.#over) {
      return;
    }
    this.#over = true;
    clearTimeout(this.#timer);
    if (exit.how === "lost") {
      this.#checkSilence();
    }
    close();
    this.leases.close();
    this.#carryOver();
    this.#later.splice(0).forEach(({ act }) => act());
    this.#checkEnded();
    this.#work.calls.forEach((call) => call.abort(new Error("the connection was lost")));
    for (const receiver of this.#work.receivers.values()) {
      receiver.lost();
    }
    this.#exit(exit);
  }

  /** What was never sent, and what may be sent twice, goes back to the work; the others are told. */
  #carryOver(): void {
    const batches: { batcher: Batcher; batch: Batch }[] = [];
    const requests: Request[] = [];
    for (const { end, what } of this.#sent.values()) {
      const maybe = end <= this.#written;
      const error = new DisconnectedError(maybe);
      switch (what.kind) {
        case "publish": {
          const batch = maybe ? this.#survivors(what.batch, error) : what.batch;
          if (batch !== undefined) {
            batches.push({ batcher: what.batcher, batch });
          }
          break;
        }
        case "request":
          if (!maybe || what.request.safe) {
            requests.push(what.request);
          } else {
            what.request.reject(this.agreed.cluster && what.request.opcode === Opcode.Call ? callLost() : error);
          }
          break;
        case "unsubscribe":
          // The connection took the subscription with it.
          what.done();
          break;
        case "note":
          failNote(what.note, error);
          break;
        case "consume":
        case "cancelled":
          break;
      }
    }
    this.#sent.clear();
    this.#work.requests = new Set([...requests, ...this.#work.requests]);
    this.#putBack(batches);
  }

  /** What of a batch may go out again after its connection was lost; the rest is told. */
  #survivors(batch: Batch, error: QwerqError): Batch | undefined {
    const { retryKeys } = this.#work;
    const kept = ({ keyed, retry }: Item): boolean => keyed && (retry === undefined || retryKeys.isKept(retry));
    return keep({ ...batch, lostAt: batch.lostAt ?? performance.now() }, kept, error);
  }
}

function tooLarge(bytes: number): QwerqError {
  const message = `a frame of ${bytes} bytes is over the limit; send less at once`;
  return new RefusedError("message-too-large", message, { number: 1008 });
}

function joined(parts: readonly Uint8Array[], size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

function expect(frame: Frame, opcode: number): void {
  if (frame.opcode !== opcode) {
    throw new ProtocolError("malformed-message", `the broker answered with opcode ${frame.opcode} instead of ${opcode}`);
  }
}

function decode<D extends DescMessage>(schema: D, frame: Frame): MessageShape<D> {
  try {
    return fromBinary(schema, frame.payload);
  } catch (cause) {
    throw new ProtocolError("malformed-message", `a frame with opcode ${frame.opcode} does not decode`, { cause });
  }
}
