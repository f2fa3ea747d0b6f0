// Keeps one connection open: connects, hands the work to a session, and comes back when the session is lost.

import { onAbort } from "./abort.js";
import { Backoff, type ReconnectOptions } from "./backoff.js";
import { Electing, type HelloOptions, type Link, TurnedAway, connectAny, connectOne } from "./connect.js";
import { optional } from "./delivery.js";
import { ClosedError, ConnectError, DisconnectedError, ProtocolError, QwerqError, RefusedError } from "./errors.js";
import type { Agreed } from "./exchange.js";
import { reasonOf } from "./failure.js";
import { KeepAlive } from "./keep_alive.js";
import { Leases } from "./lease.js";
import { FOLD_MS, Log, type Warner } from "./log.js";
import * as Opcode from "./opcode.js";
import { connectWithProbes } from "./probes.js";
import { RecentSettlements } from "./recent_settlements.js";
import type { Receiver, Request, Work } from "./request.js";
import { RetryKeys } from "./retry_key.js";
import { leaderAddress } from "./addresses.js";
import { Running } from "./shutdown.js";
import { type Exit, Session } from "./session.js";
import { atExit } from "./signals.js";
import { sleep } from "./sleep.js";
import { Survivors } from "./survivors.js";
import { Turns } from "./turns.js";
import { UnreportedFailures } from "./unreported.js";

/** How long the first connection waits for a cluster that has no leader. */
const ELECTION_TIMEOUT_MS = 10_000;

/** The longest wait between two rounds through a cluster that is there and has no leader. */
const ELECTION_PAUSE_MS_MAX = 500;

/** How often another leader is looked for while the one that led does not answer. */
const LOOK_AGAIN_MS = 250;

/** How long a closing client waits for a broker that does not answer. */
const CLOSE_TIMEOUT_MS = 5_000;

/** How long into an outage confirmed settlements and extensions wait for a connection. */
const OFFLINE_WAIT_MS = 10_000;

/** The longest wait between two attempts to make the first connection. */
const FIRST_PAUSE_MS_MAX = 1_000;

/** After a worker has stopped, how long an idle WebSocket stays open. */
const IDLE_MS = 500;

/** What the connection needs to know. */
export interface ConnectionOptions extends HelloOptions {
  readonly addresses: readonly string[];
  readonly maxLeaseMs: number;
  readonly reconnect: ReconnectOptions;
  /** How long the first connection waits for a broker. */
  readonly waitMs: number;
  /** How long `close` waits for what runs. */
  readonly graceMs: number;
  /** Told when the connection is lost, with the reason, and when it is back. */
  readonly onConnection: ((state: ConnectionState) => void) | undefined;
  readonly logger: Warner;
}

/** What has become of the connection. */
export type ConnectionState =
  | { readonly state: "connected"; readonly session: string; readonly brokerVersion: string }
  | { readonly state: "lost"; readonly why: unknown }
  | { readonly state: "closed"; readonly why: unknown };

/** The connection of one client, through all its sessions. */
export class Connection {
  readonly work: Work;
  readonly unreported: UnreportedFailures = new UnreportedFailures();
  readonly turns: Turns = new Turns(() => this.#session?.catchUp());
  /** The id of the worker that is opening its subscriptions, or 0. */
  openingWorker = 0;
  readonly #options: ConnectionOptions;
  readonly #backoff: Backoff;
  /** Aborted when there will be no further connection, with the reason. */
  readonly stop: AbortController = new AbortController();
  readonly #onClosed: (error: QwerqError) => void;
  #session: Session | undefined;
  /** Who leads instead of a node that does not answer. */
  #successor: string | undefined;
  /** The broker's address, while the connection is closed for lack of work. */
  #suspended: string | undefined;
  #agreed: Agreed | undefined;
  #closed: QwerqError | undefined;
  #closing: Promise<void> | undefined;
  #isStopping = false;
  #closeTimer: ReturnType<typeof setTimeout> | undefined;
  #closeDone: ((error: QwerqError | undefined) => void) | undefined;

  constructor(options: ConnectionOptions, onClosed: (error: QwerqError) => void) {
    const log = new Log(options.logger);
    this.work = {
      requests: new Set(),
      batchers: [],
      receivers: new Map(),
      leases: new Leases(options.maxLeaseMs, log, () => this.#session?.wake(), () => this.#session?.sayNow()),
      settlements: new RecentSettlements(),
      survivors: new Survivors(() => this.work.receivers.forEach((receiver) => receiver.prune?.())),
      running: new Running(),
      calls: new Set(),
      closing: false,
      retryKeys: new RetryKeys(),
      log,
      keepAlive: new KeepAlive(() => this.#isBusy),
    };
    onAbort(this.stop.signal, () => this.work.keepAlive.end());
    this.#options = options;
    this.#onClosed = onClosed;
    this.#backoff = new Backoff(options.reconnect);
  }

  /** Connects for the first time, unless the signal ends that, and with it the client. */
  async connect(signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    const forget = onAbort(signal, () => this.stop.abort(signal?.reason));
    this.work.keepAlive.hold();
    try {
      await this.#connect(this.stop.signal);
      if (this.#session?.testLink !== undefined) {
        this.work.keepAlive.useTestBroker();
      }
      if (!this.stop.signal.aborted) {
        onAbort(this.stop.signal, atExit(() => this.#exits()));
      }
    } catch (error) {
      this.work.keepAlive.end();
      this.work.log.flush();
      throw error;
    } finally {
      forget();
    }
  }

  async #connect(signal: AbortSignal): Promise<void> {
    const began = performance.now();
    for (let attempt = 0; ; attempt += 1) {
      try {
        this.#begin(await connectAny(undefined, this.#options.addresses, { ...this.#options, isFirst: true }, signal));
        return;
      } catch (error) {
        // A broker that says no is believed, and so is what is no address.
        if (!(error instanceof ConnectError) || error.cause instanceof TypeError) {
          throw error;
        }
        const { waitMs } = this.#options;
        const timeoutMs = error instanceof Electing ? Math.max(ELECTION_TIMEOUT_MS, waitMs) : waitMs;
        const pauseMs = error instanceof Electing ? error.pauseMs : Math.min(50 * 2 ** attempt, FIRST_PAUSE_MS_MAX);
        const leftMs = began + timeoutMs - performance.now();
        if (leftMs <= 0) {
          throw error;
        }
        this.#cannotConnect(error);
        await sleep(Math.min(pauseMs * (1 + Math.random()), leftMs), signal);
      }
    }
  }

  /** The process ends without `close`. What has been settled is still written. */
  #exits(): void {
    const { running, log } = this.work;
    this.#session?.catchUp();
    if (running.count > 0) {
      log.warn("the process exits while it works", { why: `${running.count} messages or calls are not finished` });
    }
    if (this.#session?.isPublishing === true || this.work.batchers.some(({ empty }) => !empty)) {
      log.warn("the process exits while it publishes", { why: "messages may be lost. Await the publishes, or `close()`, before the process exits." });
    }
    log.flush();
  }

  #cannotConnect(error: QwerqError): void {
    this.work.log.warn("cannot connect, and tries again", { why: error.message });
  }

  /** The session, while there is one. */
  get session(): Session | undefined {
    return this.#session;
  }

  /** What the last session agreed on. */
  get agreed(): Agreed | undefined {
    return this.#agreed;
  }

  /** Why nothing more is taken on; `undefined` while the client is open. */
  get closed(): QwerqError | undefined {
    return this.#closed ?? (this.work.closing ? new ClosedError() : undefined);
  }

  /** Why no messages and no calls are taken on any more, though what runs may go on; `undefined` while the client is open. */
  get stopped(): QwerqError | undefined {
    return this.closed ?? (this.#isStopping ? new ClosedError() : undefined);
  }

  /** What to tell people about the connection. */
  get state(): "connecting" | "connected" | "reconnecting" | "closed" {
    if (this.#closed !== undefined) {
      return "closed";
    }
    return (this.#session ?? this.#suspended) !== undefined ? "connected" : this.#agreed === undefined ? "connecting" : "reconnecting";
  }

  /** There is work. */
  wake(): void {
    this.work.keepAlive.hold();
    this.#session?.wake();
    const address = this.#suspended;
    if (address !== undefined) {
      this.#suspended = undefined;
      void this.#reconnect(address, 0);
    }
  }

  /** Opens a subscription or a responder as soon as there is a connection, and again on each later one. The signal stops it, until that is forgotten. */
  open(receiver: Receiver, signal: AbortSignal | undefined): () => void {
    const closed = this.stopped;
    if (closed !== undefined || signal?.aborted === true) {
      receiver.ended(closed);
      return () => {};
    }
    this.work.receivers.set(receiver.number, receiver);
    this.#session?.receivers.open(receiver);
    this.wake();
    return onAbort(signal, receiver.stop);
  }

  /** Sends a request as soon as there is a connection. */
  request(request: Request): void {
    const closed = request.opcode === Opcode.Fetch ? this.stopped : this.closed;
    if (closed !== undefined) {
      request.reject(closed);
      return;
    }
    this.work.requests.add(request);
    this.wake();
  }

  /** Nobody waits for the request any more. */
  cancel(request: Request): void {
    request.cancelled = true;
    if (!this.work.requests.delete(request)) {
      this.#session?.cancel(request);
    }
  }

  /**
   * Takes no more messages and calls, waits for what runs, sends all that waits, has it confirmed, gives leases back, and closes. What runs may
   * publish and call to its end.
   */
  close(): Promise<void> {
    this.#closing ??= optional(
      new Promise<void>((resolve, reject) => {
        this.#isStopping = true;
        this.#stopTaking();
        this.#whenAllHasArrived((since) =>
          this.work.running.whenDone(this.#options.graceMs, () => {
            if (this.#closed !== undefined) {
              resolve();
              return;
            }
            this.#closeDone = (error) => (error === undefined ? resolve() : reject(error));
            this.#leave(since);
          }),
        );
      }).then(() => {
        if (this.unreported.first !== undefined) {
          throw this.unreported.first;
        }
      }),
    );
    return this.#closing;
  }

  /** From now on only work keeps the process alive. Says whether the transport allows that. */
  loosen(): boolean {
    this.work.keepAlive.loosen();
    const session = this.#session;
    if (session === undefined || session.unref()) {
      return true;
    }
    void optional(this.#suspendWhenIdle(session));
    return false;
  }

  /** An open WebSocket keeps the process alive, so it is closed while there is no work. `wake` connects again. */
  async #suspendWhenIdle(session: Session): Promise<void> {
    while (this.#session === session) {
      await sleep(IDLE_MS, this.stop.signal);
      if (!this.#isBusy && this.work.calls.size === 0 && performance.now() - session.answeredAt >= IDLE_MS) {
        session.suspend();
      }
    }
  }

  /** Ends all subscriptions, responders and fetches, and waits for the work that they have begun. The client stays open. */
  async endConsumers(): Promise<void> {
    const graceMs = this.work.receivers.size > 0 ? this.#options.graceMs : 0;
    this.#stopTaking();
    await new Promise<void>((resolve) => this.work.running.whenDone(graceMs, resolve));
  }

  /** Resolves when the broker has confirmed those publishes and all settlements so far. Rejects when it has answered nothing for a while. */
  confirm(publishes: Promise<unknown>): Promise<void> {
    return new Promise((resolve, reject) => {
      let timer: ReturnType<typeof setTimeout> | undefined;
      let isPublished = false;
      const published = publishes.then(() => (isPublished = true));
      const watch = (since: number): void => {
        const answered = Math.max(since, this.#session?.answeredAt ?? 0);
        const leftMs = answered + CLOSE_TIMEOUT_MS - performance.now();
        if (leftMs > 0) {
          timer = setTimeout(() => watch(answered), leftMs);
        } else if (isPublished && this.work.leases.hasUnsent) {
          this.#warnOfUnsentSettlements();
          resolve();
        } else {
          reject(new DisconnectedError(this.#session !== undefined));
        }
      };
      watch(performance.now());
      void Promise.all([published, this.#session?.confirm() ?? this.work.leases.confirmUnsent()]).then(() => {
        clearTimeout(timer);
        resolve();
      });
    });
  }

  /** They are not an error, because no message is lost. */
  #warnOfUnsentSettlements(): void {
    this.work.log.warn("the last settlements were not sent", { why: "the broker is unreachable, so their messages may be delivered again" });
  }

  /** Calls that cross an UNSUBSCRIBE still come until it is answered. Says since when the broker has been silent, if it is. */
  #whenAllHasArrived(act: (since?: number) => void): void {
    const began = performance.now();
    const session = this.#session;
    if (session === undefined) {
      act();
      return;
    }
    const timer = setTimeout(() => {
      session.receivers.whenEnded(() => {});
      act(began);
    }, CLOSE_TIMEOUT_MS);
    session.receivers.whenEnded(() => {
      clearTimeout(timer);
      act();
    });
  }

  #stopTaking(): void {
    for (const receiver of [...this.work.receivers.values()]) {
      receiver.stop();
    }
    for (const request of [...this.work.requests].filter(({ opcode }) => opcode === Opcode.Fetch)) {
      this.work.requests.delete(request);
      request.reject(new ClosedError());
    }
    this.#session?.stopFetches();
  }

  /** Nothing runs any more, or for too long. */
  #leave(since: number = performance.now()): void {
    this.work.closing = true;
    this.work.calls.forEach((call) => call.abort(new ClosedError()));
    if (this.#session === undefined && !this.#hasUnsent) {
      this.#end(new ClosedError());
      return;
    }
    this.#session?.wake();
    this.#leaveInTime(since);
  }

  get #isBusy(): boolean {
    return this.work.receivers.size > 0 || this.#hasWork || this.#session?.isBusy === true;
  }

  /** Unlike other work, unsent settlements do not keep the process alive after its worker has given up on them. */
  get #hasUnsent(): boolean {
    return this.#hasWork || this.work.leases.hasUnsent;
  }

  get #hasWork(): boolean {
    return this.work.batchers.some(({ empty }) => !empty) || this.work.requests.size > 0;
  }

  /** Ends the client when the broker has answered nothing for a while. */
  #leaveInTime(since: number): void {
    const answered = Math.max(since, this.#session?.answeredAt ?? 0);
    const leftMs = answered + CLOSE_TIMEOUT_MS - performance.now();
    if (leftMs > 0) {
      this.#closeTimer = setTimeout(() => this.#leaveInTime(answered), leftMs);
    } else {
      // Whatever this side has said last, nobody knows whether it was heard.
      const isUnconfirmed = this.#session !== undefined;
      this.stop.abort(new ClosedError());
      this.#session?.lost();
      this.#end(new ClosedError(), isUnconfirmed);
    }
  }

  #begin(link: Link): void {
    const began = performance.now();
    const session = new Session(this.work, link.transport, link.decoder, link.agreed, (exit) => {
      this.#session = undefined;
      this.#backoff.lasted(performance.now() - began);
      // Whoever led last is the likeliest to lead again.
      const named = exit.how === "goaway" ? leaderAddress(link.address, exit.details) : this.#successor;
      this.#over(exit, named || link.address);
    });
    this.#session = session;
    if (this.work.keepAlive.isLoose) {
      this.loosen();
    }
    this.#successor = undefined;
    this.#agreed = link.agreed;
    this.#tell({ state: "connected", session: link.agreed.session, brokerVersion: link.agreed.brokerVersion });
    session.start();
    link.attach({
      received: (bytes) => session.received(bytes),
      drained: () => session.drained(),
      ended: (why) => session.lost(why),
    });
    if (link.agreed.cluster) {
      void this.#watch(session, link.address).catch(() => {});
    }
  }

  /**
   * A leader that is paused or cut off closes no connection. Of the other nodes only a new leader takes a client. Clients outside a cluster's
   * network may not reach the addresses that nodes tell, so whoever came by one that it was given tries the rest of them too. Whoever came by a
   * told address may know the same node by both.
   */
  async #watch(session: Session, address: string): Promise<void> {
    const { addresses } = this.#options;
    const given = addresses.includes(address) ? addresses : [];
    while (this.#session === session) {
      await sleep(LOOK_AGAIN_MS, this.stop.signal);
      const told = session.successors().map((details) => leaderAddress(address, details));
      for (const other of told.length > 0 ? new Set([...given, ...told]) : []) {
        const link = other && other !== address && (await connectOne(other, this.#options, this.stop.signal).catch(() => {}));
        if (link) {
          link.transport.destroy();
          this.#successor = other;
          session.lost(new Error("it does not answer, and another node leads now"));
          return;
        }
      }
    }
  }

  #over(exit: Exit, leader: string): void {
    if (this.#closed !== undefined) {
      return;
    }
    // What was never sent, or may be sent again, is worth another connection.
    if (this.stop.signal.aborted) {
      return;
    }
    if (exit.how === "closed" || (this.work.closing && !this.#hasUnsent)) {
      this.#end(new ClosedError());
      return;
    }
    if (exit.how === "idle") {
      this.#suspended = leader;
      return;
    }
    const why = exit.how === "lost" ? exit.why : new Error("the broker is going away");
    this.work.log.warn("the connection to the broker is lost", { why: reasonOf(why) });
    this.#tell({ state: "lost", why });
    this.#backoff.hurry((this.#agreed as Agreed).cluster);
    void this.#reconnect(leader);
  }

  /** What the program's function throws is no matter of the connection. */
  #tell(state: ConnectionState): void {
    void optional((async () => this.#options.onConnection?.(state))());
  }

  /** Comes back, or says why not. */
  async #reconnect(leader: string, firstPauseMs?: number): Promise<void> {
    const lostAt = performance.now();
    const connect = this.#backoff.isDefault ? connectWithProbes : connectAny;
    let logAt = lostAt;
    let last: QwerqError = new DisconnectedError(false);
    for (let pause = firstPauseMs ?? this.#nextPause(last); pause !== undefined; pause = this.#nextPause(last)) {
      try {
        await sleep(pause, this.stop.signal);
        const link = await connect(leader, this.#options.addresses, this.#options, this.stop.signal);
        this.#backoff.connected();
        this.#begin(link);
        return;
      } catch (error) {
        if (this.stop.signal.aborted) {
          return;
        }
        last = error instanceof QwerqError ? error : new ProtocolError("internal", String(error), { cause: error });
        // Trying again would not change the broker's mind.
        if (error instanceof RefusedError) {
          break;
        }
        // The addresses are in random order, so the log would not fold these lines.
        if (performance.now() >= logAt) {
          this.#cannotConnect(last);
          logAt = performance.now() + FOLD_MS;
        }
        this.#failLatePublishes();
        if (performance.now() - lostAt >= OFFLINE_WAIT_MS) {
          this.work.leases.failWaiters();
        }
      }
    }
    this.work.log.warn("the client gives up connecting, and closes", { why: last.message });
    this.#end(last);
  }

  /** Fails the publishes that can no longer be resent, so that they do not outlast an outage. */
  #failLatePublishes(): void {
    this.work.batchers.forEach((batcher) => batcher.failLate(this.work));
  }

  /** The wait before the next attempt; `undefined` when there have been enough. */
  #nextPause(last: QwerqError): number | undefined {
    const extra = this.#backoff.extra();
    if (extra !== undefined) {
      return extra;
    }
    const { held, hasUnsent } = this.work.leases;
    const isOutage = last instanceof ConnectError && !(last instanceof TurnedAway);
    const pause = this.#backoff.next(held > 0 || hasUnsent, isOutage);
    return pause !== undefined && last instanceof Electing ? electionPause(pause, last) : pause;
  }

  /** There will be no further connection: tells everybody why. */
  #end(error: QwerqError, isUnconfirmed = false): void {
    if (this.#closed !== undefined) {
      return;
    }
    this.#closed = error;
    clearTimeout(this.#closeTimer);
    this.stop.abort(error);
    if (this.work.leases.hasUnsent) {
      this.#warnOfUnsentSettlements();
    }
    let unsent = this.work.batchers.some(({ empty }) => !empty);
    this.work.leases.close();
    for (const batcher of this.work.batchers.splice(0)) {
      for (let batch = batcher.take(); batch !== undefined; batch = batcher.take()) {
        // What had been sent on an earlier connection may be stored, whatever became of the later ones.
        const why = batch.lostAt === undefined ? error : new DisconnectedError(true);
        isUnconfirmed ||= batch.lostAt !== undefined;
        batch.entries.forEach((entry) => entry.done(why));
      }
    }
    for (const request of this.work.requests) {
      unsent = true;
      request.reject(error);
    }
    this.work.requests.clear();
    for (const receiver of this.work.receivers.values()) {
      receiver.ended(error instanceof ClosedError ? undefined : error);
    }
    this.work.receivers.clear();
    this.work.log.flush();
    this.#onClosed(error);
    this.#tell({ state: "closed", why: error });
    this.#closeDone?.(isUnconfirmed || unsent ? new DisconnectedError(isUnconfirmed) : undefined);
  }
}

/** The cluster is there, and an election takes a moment only. */
function electionPause(pause: number, { pauseMs }: Electing): number {
  return Math.max(pauseMs, Math.min(pause, ELECTION_PAUSE_MS_MAX)) + Math.random() * pauseMs;
}
