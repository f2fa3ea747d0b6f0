// One connection, from HELLO_ACK to its end: turns work into frames and frames into results.
//
// What outlives a connection (open subscriptions, leases, work that was never sent) is in `Work`, which the next session takes over.
// Frames collect until the event loop has run what is ready, and leave in one write.
// The parts: `exchange` has the frames, `heartbeat` the times, `session_publishes` and `session_receivers` their subjects.

import { decodeFetched } from "./delivery_decoder.js";
import { encode } from "./encode.js";
import { ClosedError, DisconnectedError, ProtocolError, type QwerqError, callDisconnected, callLost, fromWire, staleLease } from "./errors.js";
import { type Agreed, Exchange, FORGOTTEN, OVERLOADED_PAUSE_MS, OVERLOADED_RETRIES_MAX, type What, decode, expect, tooLarge } from "./exchange.js";
import { type Frame, type FrameDecoder, encodeFrame } from "./frame.js";
import { Heartbeat } from "./heartbeat.js";
import { type Leases, type Note, encodeNote, failNote, settles } from "./lease.js";
import * as Opcode from "./opcode.js";
import type { Batch, Batcher } from "./publish_batch.js";
import type { Request, Work } from "./request.js";
import { Publishes } from "./session_publishes.js";
import { Receivers } from "./session_receivers.js";
import { background } from "./shutdown.js";
import { type Successor, decodeSuccessors } from "./successors.js";
import type { TestLink, Transport } from "./transport.js";
import { defer } from "./turns.js";
import { CancelSchema, ErrorSchema, GoAwaySchema, RecallSchema, SettledSchema, SubscriptionEndedSchema, type Error as WireError } from "./wire_pb.js";

/** How long after GOAWAY what is in flight may take. */
const DRAIN_LIMIT_MS = 5_000;

/** How long a former leader may take to answer the calls that were sent to it. */
const LAST_CALLS_LIMIT_MS = 1_000;

/** How long a node of a cluster may be silent, while something is expected of it, before it is asked whether it is there. */
const ASK_AFTER_MS = 1_000;

/** How a session ended: closed by this side, suspended while idle, sent away by the broker (perhaps to a leader, as the details say), or lost. */
export type Exit = { how: "closed" | "idle" } | { how: "goaway"; details: Readonly<Record<string, string>> } | { how: "lost"; why: unknown };

/** One connection. */
export class Session {
  readonly agreed: Agreed;
  readonly leases: Leases;
  readonly receivers: Receivers;
  readonly #work: Work;
  readonly #transport: Transport;
  readonly #decoder: FrameDecoder;
  readonly #exit: (exit: Exit) => void;
  readonly #exchange: Exchange;
  readonly #publishes: Publishes;
  readonly #heartbeat: Heartbeat;
  #scheduled = false;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #timerAt = Infinity;
  /** The other nodes of the cluster, and whether nothing was heard since this one was asked for them. */
  #others: readonly Successor[] = [];
  #asked = false;
  #draining: { until: number; leader: string } | undefined;
  /** The details of `not-leader`, while the session waits for the answers to its calls. */
  #deposed: Readonly<Record<string, string>> | undefined;
  #answeredAt: number;
  #gaveBack = false;
  #done = false;

  constructor(work: Work, transport: Transport, decoder: FrameDecoder, agreed: Agreed, exit: (exit: Exit) => void) {
    this.#work = work;
    this.#transport = transport;
    this.#decoder = decoder;
    this.#exit = exit;
    this.agreed = agreed;
    this.leases = work.leases;
    decoder.limit = agreed.maxFrameBytes;
    this.#exchange = new Exchange(transport, agreed, () => this.wake());
    this.#publishes = new Publishes(work, this.#exchange);
    this.receivers = new Receivers(work, this.#exchange, this.leases);
    this.#heartbeat = new Heartbeat(agreed, work.log);
    this.#answeredAt = this.#heartbeat.heardAt;
  }

  /** The link to the test broker, if this connection leads to one. */
  get testLink(): TestLink | undefined {
    return this.#transport.testLink;
  }

  /** When the broker last answered something. */
  get answeredAt(): number {
    return this.#answeredAt;
  }

  /** Whether an answer is missing, or something waits to be tried again. */
  get isBusy(): boolean {
    return this.#exchange.sent.size > 0 || this.#exchange.dueAt < Infinity;
  }

  /** Whether a PUBLISH has no answer yet. */
  get isPublishing(): boolean {
    return this.#publishes.areUnanswered;
  }

  /** Lets the process end while the connection is open. Says whether the transport can do that. */
  unref(): boolean {
    this.#transport.unref?.();
    return this.#transport.unref !== undefined;
  }

  /** Closes an idle connection. If settlements are unconfirmed, it only asks for their confirmation. */
  suspend(): void {
    this.sayNow();
    if (this.#exchange.unconfirmed) {
      void this.confirm();
    } else if (!this.isBusy && this.leases.held === 0) {
      this.#finish({ how: "idle" }, () => this.#transport.close());
    }
  }

  /** Claims the earlier leases, opens the subscriptions again, takes in what has been read already, and sends what waits. */
  start(): void {
    this.#work.settlements.frames().forEach((frame) => this.#exchange.put(frame));
    this.leases.connected();
    for (const request of this.#work.requests) {
      request.hasWaited = true;
    }
    this.#sayNotes();
    for (const receiver of this.#work.receivers.values()) {
      this.receivers.sendConsume(receiver);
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
    this.#exchange.put(encodeFrame(Opcode.ClusterStatus, this.#exchange.nextId(), new Uint8Array(0)));
    this.wake();
  }

  /** Who may lead instead, while this node does not answer. It is asked when it has said nothing for a while. */
  successors(): readonly Successor[] {
    const expects = this.#draining === undefined && this.#exchange.sent.size + this.#work.receivers.size > 0;
    if (!expects || performance.now() < this.#heartbeat.heardAt + ASK_AFTER_MS) {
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
    if (!this.#scheduled && !this.#exchange.isOver) {
      this.#scheduled = true;
      defer(() => {
        this.#scheduled = false;
        this.#pump();
      });
    }
  }

  /** Does now what is due, and writes what waits. */
  catchUp(): void {
    if (!this.#exchange.isOver) {
      this.#keepTime(performance.now(), this.agreed.heartbeatMs);
      this.#pump();
    }
  }

  /** Writes now what there is to say about leases. */
  sayNow(): void {
    this.#sayNotes();
    this.#flush();
  }

  /** Resolves when the broker has heard all that was settled and answered so far, or when the connection has ended. */
  confirm(): Promise<void> {
    return new Promise((resolve) => {
      this.#sayNotes();
      this.#say({ ...this.leases.confirmAll(), waiters: [{ resolve, reject: () => resolve() }] });
      this.wake();
    });
  }

  /** Bytes have arrived. */
  received(bytes: Uint8Array): void {
    if (this.#exchange.isOver) {
      return;
    }
    this.#heartbeat.heard();
    this.#asked = false;
    try {
      this.#decoder.push(bytes);
      for (let frame = this.#decoder.next(); frame !== undefined && !this.#exchange.isOver; frame = this.#decoder.next()) {
        this.#receive(frame);
      }
    } catch (error) {
      this.lost(error);
      return;
    }
    if (this.#exchange.isOver) {
      return;
    }
    // The timers of a page in a hidden tab run once a minute, so what is due is done when the broker says something. It does so as often as
    // it wants to hear something: the half of that keeps both from waiting for each other.
    this.#keepTime(this.#heartbeat.heardAt, this.agreed.heartbeatMs / 2);
    this.wake();
  }

  /** The transport takes bytes again. */
  drained(): void {
    this.#exchange.isBlocked = false;
    this.wake();
  }

  /** Nobody waits for the request any more. */
  cancel(request: Request): void {
    const { id } = request;
    const sent = id === undefined ? undefined : this.#exchange.sent.get(id);
    if (id !== undefined && sent?.what.kind === "request" && sent.what.request === request) {
      sent.what = FORGOTTEN;
      this.#exchange.put(encodeFrame(Opcode.Cancel, undefined, encode(CancelSchema, { requestId: id })));
      this.wake();
    }
  }

  /** Those that wait for messages get none any more. */
  stopFetches(): void {
    for (const { what } of this.#exchange.sent.values()) {
      if (what.kind === "request" && what.request.opcode === Opcode.Fetch) {
        this.cancel(what.request);
        what.request.reject(new ClosedError());
      }
    }
  }

  #pump(): void {
    if (this.#exchange.isOver) {
      return;
    }
    this.receivers.sendOpening();
    if (this.leases.takeWithdrawn()) {
      this.#work.receivers.forEach((receiver) => receiver.prune?.());
    }
    this.#sayNotes();
    this.#sendRequests();
    if (this.#draining === undefined) {
      this.#publishes.send();
    }
    this.#finishClosing();
    this.#flush();
    this.#leaveWhenDone();
    this.#arm();
  }

  #sayNotes(): void {
    if (this.#exchange.isOver) {
      // The notes are for the next connection.
      return;
    }
    for (const note of this.leases.takeNotes()) {
      this.#say(note);
    }
  }

  #say(note: Note): void {
    const payload = encodeNote(note);
    if (settles(note.say) && note.leases.length > 0) {
      this.#work.settlements.add(note.say.opcode, payload, note.leases.length);
    }
    if (note.waiters === undefined) {
      this.#exchange.put(encodeFrame(note.say.opcode, undefined, payload));
      this.#exchange.unconfirmed ||= note.say.opcode !== Opcode.ExtendVisibility;
    } else {
      this.#exchange.send(note.say.opcode, payload, { kind: "note", note });
      this.#exchange.unconfirmed = false;
      this.#work.keepAlive.hold();
    }
  }

  /** Requests that the transport does not take yet wait where they can be cancelled. */
  #sendRequests(): void {
    for (const request of this.#work.requests) {
      if (this.#draining !== undefined || this.#exchange.isFull) {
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
    if (!this.#exchange.fits(request.payload)) {
      request.reject(tooLarge(request.payload.length));
      return;
    }
    const refreshed = request.hasWaited ? request.refresh?.() : undefined;
    request.id = this.#exchange.send(request.opcode, refreshed ?? request.payload, { kind: "request", request });
  }

  /** A closing client gives back what it holds when all else is answered, and has that confirmed. */
  #finishClosing(): void {
    const { closing, requests, batchers } = this.#work;
    if (!closing || this.#done) {
      return;
    }
    for (const { what } of this.#exchange.sent.values()) {
      // What may wait for others is not waited for.
      if (what.kind === "request" && what.request.mayWait) {
        this.cancel(what.request);
        what.request.reject(what.request.opcode === Opcode.Call ? callDisconnected() : new DisconnectedError(true));
      }
    }
    if (this.isBusy || requests.size > 0 || batchers.length > 0) {
      return;
    }
    if (!this.#gaveBack) {
      this.#gaveBack = true;
      this.leases.giveBack();
      this.#sayNotes();
    }
    if (this.#exchange.unconfirmed) {
      this.#say(this.leases.confirmAll());
    } else {
      this.#done = true;
    }
  }

  #leaveWhenDone(): void {
    const quiet = this.#exchange.sent.size === 0 && !this.#exchange.hasFrames;
    if (this.#deposed !== undefined) {
      this.#leaveFormerLeader(this.#deposed);
    } else if (this.#draining !== undefined) {
      if ((quiet && this.leases.areClaimable && this.#work.calls.size === 0) || performance.now() >= this.#draining.until) {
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

  #flush(): void {
    if (this.#exchange.hasFrames && !this.#exchange.isOver) {
      this.#heartbeat.said();
      this.#exchange.flush();
    }
  }

  #receive(frame: Frame): void {
    switch (frame.opcode) {
      case Opcode.Message:
        return this.receivers.onMessage(frame);
      case Opcode.Call:
        return this.receivers.onCall(frame);
      case Opcode.Recall:
        return this.leases.recall(decode(RecallSchema, frame));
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
          return this.receivers.endSubscription(ended.subscription, ended.reason);
        }
        return this.#onReply(frame.requestId, frame);
      default:
        // Frames of opcodes that are newer than this client are nothing to it.
        return frame.requestId === undefined ? undefined : this.#onReply(frame.requestId, frame);
    }
  }

  #onGoAway(frame: Frame): void {
    const { leader } = decode(GoAwaySchema, frame);
    if (!this.#work.closing) {
      this.#draining ??= { until: performance.now() + DRAIN_LIMIT_MS, leader };
    }
  }

  /** The broker does not lead any more: whatever it had been asked may be done or not, and another one is to be asked. */
  #depose({ details }: QwerqError): void {
    // In a planned handover the node still answers calls.
    const waitMs = "answers_calls" in details ? LAST_CALLS_LIMIT_MS : 0;
    this.#deposed = details;
    this.#draining = { until: performance.now() + waitMs, leader: "" };
    this.#leaveFormerLeader(details);
  }

  #leaveFormerLeader(details: Readonly<Record<string, string>>): void {
    const awaitsCall = [...this.#exchange.sent.values()].some(({ what }) => what.kind === "request" && what.request.opcode === Opcode.Call);
    if (!awaitsCall || performance.now() >= (this.#draining?.until ?? 0)) {
      this.#finish({ how: "goaway", details }, () => this.#transport.destroy());
    }
  }

  #onReply(id: number, frame: Frame): void {
    const what = this.#forget(id);
    switch (what?.kind) {
      case undefined:
      case "cancelled":
        return this.#onOrphan(frame);
      case "publish": {
        expect(frame, Opcode.PublishAck);
        const deposed = this.#publishes.answered(what.batcher, what.batch, frame.payload);
        return deposed && this.#depose(deposed);
      }
      case "request":
        expect(frame, what.request.expect);
        return what.request.resolve({ payload: frame.payload, leases: this.leases });
      case "consume":
        expect(frame, Opcode.ConsumeAck);
        return this.receivers.opened(what.receiver, frame);
      case "unsubscribe":
        expect(frame, Opcode.SubscriptionEnded);
        return this.receivers.unsubscribed(what);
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
      this.receivers.release(decodeFetched(frame.payload).map((message) => message.leaseId));
    }
  }

  #onError(id: number, wire: WireError): void {
    const error = fromWire(wire);
    if (error.code === "not-leader") {
      // The request stays among those that wait for an answer, as on a lost connection.
      return this.#depose(error);
    }
    const what = this.#forget(id);
    switch (what?.kind) {
      case undefined:
      case "cancelled":
        return;
      case "publish":
        return this.#publishes.refused(what.batcher, what.batch, error);
      case "request":
        if (wire.callNotStarted && !this.#work.closing) {
          what.request.hasWaited = true;
          return this.#exchange.after(error.retryAfterMs ?? OVERLOADED_PAUSE_MS, () => this.#work.requests.add(what.request));
        }
        if (error.code === "overloaded" && !what.request.mayWait && what.request.refused < OVERLOADED_RETRIES_MAX) {
          what.request.refused += 1;
          return this.#exchange.after(error.retryAfterMs ?? OVERLOADED_PAUSE_MS, () => this.#work.requests.add(what.request));
        }
        return what.request.reject(error);
      case "consume":
        return this.receivers.onConsumeRefused(what.receiver, error);
      case "unsubscribe":
        return this.receivers.unsubscribed(what, error.code === "unknown-subscription" ? undefined : error);
      case "note":
        return failNote(what.note, error);
    }
  }

  /** An ERROR that answers no request: about a subscription, about the connection, or about a frame that has no answer. */
  #onStatement(error: WireError): void {
    if (error.subscription !== undefined) {
      this.receivers.endSubscription(error.subscription, error);
      return;
    }
    const stated = fromWire(error);
    if (stated instanceof ProtocolError) {
      throw stated;
    }
    if (stated.code === "not-leader") {
      this.#depose(stated);
    } else if (error.details["waiting"] !== undefined) {
      this.#work.log.warnFromBroker(error.details["queue"] ?? "", error.message);
    }
  }

  #forget(id: number): What | undefined {
    this.#answeredAt = this.#heartbeat.heardAt;
    return this.#exchange.forget(id);
  }

  /** Sets the timer to the next thing that time demands. */
  #arm(): void {
    if (this.#exchange.isOver) {
      return;
    }
    // A test broker's leases need no renewal, and a pending timer would disturb a test that runs all timers.
    const sweepDue = this.testLink === undefined ? this.leases.sweepDue : undefined;
    const due = Math.min(this.#heartbeat.dueAt, this.#exchange.dueAt, sweepDue ?? Infinity, this.#draining?.until ?? Infinity);
    if (due < this.#timerAt) {
      clearTimeout(this.#timer);
      this.#timerAt = due;
      this.#timer = background(() => this.#tick(), Math.ceil(due - performance.now()));
    }
  }

  #tick(): void {
    const now = performance.now();
    const isDead = this.#heartbeat.isDead(now, this.#timerAt);
    this.#timerAt = Infinity;
    if (isDead) {
      this.lost(new Error(`the broker was silent for ${this.agreed.silenceMs} ms`));
      return;
    }
    this.#keepTime(now, this.agreed.heartbeatMs);
    this.#pump();
  }

  /** Does what is due. A heartbeat is when this side has said nothing for so long. */
  #keepTime(now: number, silentMs: number): void {
    this.leases.sweep(now);
    this.#exchange.doDue(now);
    if (now >= this.#heartbeat.saidAt + silentMs && !this.#exchange.hasFrames) {
      if (this.#exchange.isBlocked) {
        // A transport that takes nothing is not helped by more.
        this.#heartbeat.saidAt = now;
      } else {
        this.#exchange.put(encodeFrame(Opcode.Heartbeat, undefined, new Uint8Array(0)));
      }
    }
  }

  /** Closes at once: the transport is closed, or no good any more. */
  lost(why?: unknown): void {
    this.#finish({ how: "lost", why }, () => this.#transport.destroy());
  }

  #finish(exit: Exit, close: () => void): void {
    if (this.#exchange.isOver) {
      return;
    }
    this.#exchange.isOver = true;
    clearTimeout(this.#timer);
    if (exit.how === "lost") {
      this.#heartbeat.said();
    }
    close();
    this.leases.disconnected();
    this.#work.settlements.expire();
    this.#carryOver();
    this.#exchange.doDue(Infinity);
    this.receivers.checkEnded();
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
    for (const sent of this.#exchange.sent.values()) {
      const { what } = sent;
      const maybe = this.#exchange.wasWritten(sent);
      const error = new DisconnectedError(maybe);
      switch (what.kind) {
        case "publish": {
          const batch = maybe ? this.#publishes.survivors(what.batcher, what.batch, error) : what.batch;
          if (batch !== undefined) {
            batches.push({ batcher: what.batcher, batch });
          }
          break;
        }
        case "request":
          if (!maybe || what.request.safe) {
            requests.push(what.request);
          } else if (what.request.opcode === Opcode.Call) {
            what.request.reject(this.agreed.cluster ? callLost() : callDisconnected());
          } else {
            what.request.reject(error);
          }
          break;
        case "unsubscribe":
          // The connection took the subscription with it.
          what.done();
          break;
        case "note":
          this.leases.unanswered(what.note, error);
          break;
        case "consume":
        case "cancelled":
          break;
      }
    }
    this.#exchange.sent.clear();
    this.#work.requests = new Set([...requests, ...this.#work.requests]);
    this.#publishes.putBack(batches);
  }
}
