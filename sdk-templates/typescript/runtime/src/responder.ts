// Answering calls: a handler for each, deadlines that end them. Nothing is stored.

import { onAbort } from "./abort.js";
import { type Decode, headerMap, optional } from "./delivery.js";
import type { Connection } from "./connection.js";
import { atOnce, checkWellFormed, encode } from "./encode.js";
import { APPLICATION_ERROR, ClosedError, DecodeError, QwerqError, UnavailableError } from "./errors.js";
import { reasonOf } from "./failure.js";
import { handleCall } from "./handled_call.js";
import { STUCK_MS } from "./handlers.js";
import { type HeadersInit, wireHeaders } from "./publish.js";
import type { Answer, Fingerprint, Receiver } from "./request.js";
import { type Scope, scopes } from "./scope.js";
import { TIMER_MS_MAX, background } from "./shutdown.js";
import { type Call, ConsumeSchema } from "./wire_pb.js";

export { CallError } from "./call_error.js";

/** `ROLE_SERVE`: answers calls instead of consuming messages. */
export const SERVE = 1;

/** What the broker takes, too, for a concurrency of 0. */
const CONCURRENCY_DEFAULT = 32;

/** How to serve calls. */
export interface ServeOptions {
  /** Calls that are worked on at once. Default: 32. */
  concurrency?: number;
  /** Ends the serving; calls that are being worked on are still answered. */
  signal?: AbortSignal;
}

/** What a handler knows about a call beside its request. */
export interface CallContext {
  /** The request's headers. */
  readonly headers: ReadonlyMap<string, string>;
  /** The version of the contract that the request was accepted under; 0 on a queue without one. */
  readonly schemaVersion: number;
  /** Time until the caller stops waiting. */
  readonly remainingMs: number;
  /** Aborted at the call's deadline. A caller that gives up earlier does not abort it. */
  readonly signal: AbortSignal;
  /** Headers of the reply. */
  replyHeaders: HeadersInit;
}

/** The errors of replies that could not be encoded. They look like the refusal of a request. */
export const INVALID_REPLIES: WeakSet<object> = new WeakSet();

/** The log event for a reply that cannot be sent. */
export const INVALID_REPLY = "a handler returned an invalid reply";

/** A call that has arrived. */
interface Waiting {
  readonly call: Call;
  /** When its caller stops waiting. */
  readonly until: number;
  answer(response: Answer): void;
}

/** Serves the calls of one queue until it is closed. It is opened again after every reconnect. */
export class Responder<I> implements AsyncDisposable {
  /** The queue that it serves. */
  readonly queue: string;
  /** Resolves when the broker has agreed for the first time. */
  readonly ready: Promise<void>;
  /** Resolves when serving has ended and all calls are answered; rejects with what ended it, if it was an error. */
  readonly closed: Promise<void>;
  readonly #connection: Connection;
  readonly #number: number;
  readonly #worker: number;
  readonly #contract: Fingerprint;
  readonly #concurrency: number;
  readonly #decode: Decode<I>;
  readonly #handler: (request: I, context: CallContext) => Uint8Array | Promise<Uint8Array>;
  readonly #scope: Scope = scopes();
  /** Listens to the signal no longer. */
  #forget: () => void = () => {};
  /** Calls that wait until another one is over. */
  #line: Waiting[] = [];
  /** Calls that are being worked on, and those of them whose callers still wait: as the broker counts them. */
  #running = 0;
  #wanted = 0;
  #over = false;
  #finished: (() => void) | undefined;
  #readyDone: { resolve(): void; reject(error: unknown): void } | undefined;
  #closedDone: { resolve(): void; reject(error: unknown): void } | undefined;

  /** @internal */
  constructor(
    connection: Connection,
    number: number,
    queue: string,
    contract: Uint8Array,
    options: ServeOptions,
    decode: Decode<I>,
    handler: (request: I, context: CallContext) => Uint8Array | Promise<Uint8Array>,
  ) {
    this.queue = queue;
    this.#connection = connection;
    this.#number = number;
    this.#worker = connection.openingWorker;
    this.#contract = contract;
    this.#concurrency = atOnce("concurrency", options.concurrency) || CONCURRENCY_DEFAULT;
    this.#decode = decode;
    this.#handler = handler;
    this.ready = new Promise((resolve, reject) => {
      this.#readyDone = { resolve, reject };
    });
    this.closed = new Promise((resolve, reject) => {
      this.#closedDone = { resolve, reject };
    });
    this.ready.catch(() => {});
    this.closed.catch(() => {});
    this.#forget = connection.open(this.#receiver(), options.signal);
  }

  /** Stops serving. Calls that a handler works on are still answered, others go to other responders. */
  close(): Promise<void> {
    if (this.#over) {
      return Promise.resolve();
    }
    const { session, work } = this.#connection;
    const receiver = work.receivers.get(this.#number);
    work.receivers.delete(this.#number);
    this.#end(undefined);
    this.#line.splice(0).forEach(({ answer }) => answer(NOT_STARTED));
    if (session === undefined || receiver === undefined) {
      return Promise.resolve();
    }
    return optional(session.receivers.unsubscribe(receiver));
  }

  /** @internal Stops serving, and resolves when all calls are answered, also those that have crossed the UNSUBSCRIBE. */
  async finish(): Promise<void> {
    await this.close().catch(() => {});
    if (this.#running > 0) {
      await new Promise<void>((resolve) => (this.#finished = resolve));
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #receiver(): Receiver {
    return {
      number: this.#number,
      queue: this.queue,
      wasOpen: false,
      consume: () =>
        encode(ConsumeSchema, {
          subscription: this.#number,
          queue: this.queue,
          prefetch: this.#concurrency,
          concurrency: this.#concurrency,
          role: SERVE,
          limitsHandlers: true,
          worker: this.#worker,
          contract: this.#contract,
          descriptors: this.#contract.descriptors,
        }),
      opened: () => this.#readyDone?.resolve(),
      delivered: () => {},
      called: (call, answer) => {
        const waiting = { call, answer, until: performance.now() + Number(call.timeoutMs) };
        if (this.#wanted < this.#concurrency) {
          void this.#called(waiting);
        } else if (this.#over) {
          answer(NOT_STARTED);
        } else {
          this.#line.push(waiting);
        }
      },
      lost: () => {
        this.#line = [];
      },
      ended: (error) => this.#end(error),
      stop: () => void this.close(),
    };
  }

  async #called({ call, answer, until }: Waiting): Promise<void> {
    const { turns, work } = this.#connection;
    const { running, calls, log } = work;
    const waiting = new AbortController();
    calls.add(waiting);
    running.begin();
    this.#running += 1;
    this.#wanted += 1;
    const expire = (): void => waiting.abort(new Error("the caller has stopped waiting"));
    let timer: ReturnType<typeof setTimeout> | undefined;
    const isWanted = onAbort(waiting.signal, () => {
      clearTimeout(timer);
      timer = background(() => log.warn("a handler is stuck", { queue: this.queue, why: "it still runs 5 s after its call has ended" }), STUCK_MS);
      this.#giveUpPlace();
    });
    const context: CallContext = {
      headers: headerMap(call.headers),
      schemaVersion: call.schemaVersion,
      get remainingMs() {
        return Math.max(0, until - performance.now());
      },
      signal: waiting.signal,
      replyHeaders: {},
    };
    const response: Answer = {};
    let isDecoded = false;
    try {
      while (turns.due) {
        await turns.next();
      }
      waiting.signal.throwIfAborted();
      if (performance.now() >= until) {
        throw new UnavailableError("timeout", "the caller has stopped waiting", { number: 2003 });
      }
      timer = setTimeout(expire, Math.max(0, Math.min(until - performance.now(), TIMER_MS_MAX)));
      const request = this.#decode(call.payload, `the request (queue ${this.queue})`);
      isDecoded = true;
      response.payload = await this.#scope(() => handleCall(call.callId, () => this.#handler(request, context)));
      const headers = wireHeaders(context.replyHeaders);
      checkWellFormed(headers, "replyHeaders");
      response.headers = headers;
    } catch (error) {
      const failure = wireError(error);
      failure.details = { ...failure.details, handler: this.queue };
      response.error = failure;
      const isInvalidReply = response.payload !== undefined || INVALID_REPLIES.has(error as object);
      const event = isInvalidReply ? INVALID_REPLY : eventOf(error, failure.name);
      if (event && isDecoded && !waiting.signal.aborted) {
        log.warn(event, { queue: this.queue, thrown: error });
      }
    }
    calls.delete(waiting);
    answer(response);
    this.#running -= 1;
    clearTimeout(timer);
    if (isWanted()) {
      this.#giveUpPlace();
    }
    if (this.#running === 0 && this.#over) {
      this.#closedDone?.resolve();
      this.#finished?.();
    }
    running.end();
  }

  /** A call is over, or its caller is gone: there is a handler for the next one. */
  #giveUpPlace(): void {
    this.#wanted -= 1;
    let next = this.#line.shift();
    while (next !== undefined && next.until <= performance.now()) {
      next = this.#line.shift();
    }
    if (next !== undefined) {
      void this.#called(next);
    }
  }

  #end(error: QwerqError | undefined): void {
    if (this.#over) {
      return;
    }
    this.#over = true;
    this.#forget();
    this.#readyDone?.reject(error ?? new ClosedError());
    if (error !== undefined) {
      this.#closedDone?.reject(error);
    } else if (this.#running === 0) {
      this.#closedDone?.resolve();
    }
  }
}

/** Gives a call back that no handler has begun: another responder answers it. Its caller gets the error from a broker that cannot do that. */
export const NOT_STARTED: Answer = {
  notStarted: true,
  error: { code: 2005, name: "responder-lost", message: "the responder is leaving; call again" },
};

/** Returns the log event for a handler's error, or `undefined` if the error is a deliberate answer. */
function eventOf(error: unknown, code: string | undefined): string | undefined {
  if (code === "internal") {
    return "a handler failed";
  }
  if (code === "invalid-argument" || (error as QwerqError).number === APPLICATION_ERROR) {
    return undefined;
  }
  // `instanceof CallError` would put that class and its table of codes into every bundle.
  const kind = (error as QwerqError).constructor as typeof QwerqError;
  return kind.qwerqKind === "CallError" ? undefined : "a handler relayed an error; throw a CallError";
}

/** What the caller is told of what a handler has thrown. */
export function wireError(error: unknown): { code: number; name: string; message: string; details?: Record<string, string> } {
  if (error instanceof DecodeError) {
    return { code: 1001, name: "invalid-argument", message: error.message };
  }
  if (error instanceof QwerqError && error.number > 0) {
    return { code: error.number, name: error.code, message: error.message, details: error.details };
  }
  return { code: 4001, name: "internal", message: reasonOf(error) };
}
