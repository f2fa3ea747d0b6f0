// What can go wrong, sorted by who must act: the caller changes the request (RefusedError), the caller tries again (UnavailableError), the
// connection comes back by itself (DisconnectedError), or somebody repairs something (FaultError, ProtocolError, ConnectError).
// Codes are the broker's; each has a page docs/errors/<code>.md.

import type { BrokerErrorCode } from "./codes.js";
import type { Published } from "./publish.js";
import type { Error as WireError } from "./wire_pb.js";

/** The number of every code that the broker does not define. */
export const APPLICATION_ERROR = 1200;

/** The broker's codes, as far as this version knows them, and those that only a client has. */
export type ErrorCode = BrokerErrorCode | "disconnected" | "connect-failed" | "closed" | "undecodable";

/** Any failure of this client. */
export abstract class QwerqError extends Error {
  /** The name of the class. A class of the program's own has that of the class that it extends. */
  static readonly qwerqKind: string = "QwerqError";
  override readonly name: string;
  /** Stable, in kebab case. A broker that is newer than this client may send others. */
  readonly code: ErrorCode | (string & {});
  /** The code's number; 0 for those that only a client has. */
  readonly number: number;
  /** Facts for programs: `path`, `offset`, `type`, `version`, `limit`, `queue` and others. */
  readonly details: Readonly<Record<string, string>>;
  /** When trying again makes sense, from then on; `undefined`: not said. */
  readonly retryAfterMs: number | undefined;

  constructor(code: string, message: string, facts: ErrorFacts = {}) {
    super(message, facts.cause === undefined ? undefined : { cause: facts.cause });
    this.name = new.target.qwerqKind;
    this.code = code;
    this.number = facts.number ?? 0;
    this.details = facts.details ?? {};
    this.retryAfterMs = facts.retryAfterMs;
  }

  /** A program with several outputs has this module several times. The errors of one are errors of the others. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    let type: unknown = value instanceof Error && value.constructor;
    while (type && type !== this && !(Object.hasOwn(this, "qwerqKind") && (type as typeof QwerqError).qwerqKind === this.qwerqKind)) {
      type = Object.getPrototypeOf(type);
    }
    return Boolean(type);
  }

  /** The value rules that a refused message breaks, 20 at most. Empty for other errors. */
  get brokenRules(): readonly BrokenRule[] {
    const rules: BrokenRule[] = [];
    for (let suffix = ""; this.code === "schema-violation"; suffix = `.${rules.length + 1}`) {
      const { [`path${suffix}`]: field = "", [`rule${suffix}`]: rule, [`rule_message${suffix}`]: message = "" } = this.details;
      if (rule === undefined) {
        break;
      }
      rules.push({ field, rule, message });
    }
    return rules;
  }

  /** Whether the same request may succeed later. */
  get retryable(): boolean {
    return false;
  }
}

/** A value rule that a message breaks. */
export interface BrokenRule {
  /** The path of the field, such as `lines[3].quantity`. Empty for a rule of the whole message. */
  readonly field: string;
  /** The rule's id, such as `int64.gt`. */
  readonly rule: string;
  /** What the rule demands, in words. */
  readonly message: string;
}

/** What an error knows beside its code and message. */
export interface ErrorFacts {
  number?: number | undefined;
  details?: Record<string, string> | undefined;
  retryAfterMs?: number | undefined;
  cause?: unknown;
}

/** The broker refused the request; change it before trying again. */
export class RefusedError extends QwerqError {
  static override readonly qwerqKind: string = "RefusedError";

  /** The path of the field that breaks the contract, such as `lines[3].price.units`. */
  get path(): string | undefined {
    return this.details["path"];
  }

  /** Where in the payload the contract breaks: bytes from its start. */
  get offset(): number | undefined {
    const offset = this.details["offset"];
    return offset === undefined ? undefined : Number(offset);
  }
}

/** The request is right but cannot be served now; try again, not before `retryAfterMs`. */
export class UnavailableError extends QwerqError {
  static override readonly qwerqKind: string = "UnavailableError";

  override get retryable(): boolean {
    return true;
  }
}

/** The broker failed; its log says why. */
export class FaultError extends QwerqError {
  static override readonly qwerqKind: string = "FaultError";
}

/** Client and broker do not understand each other; the connection was closed. */
export class ProtocolError extends QwerqError {
  static override readonly qwerqKind: string = "ProtocolError";
}

/** The connection was lost before the reply came. The client connects again by itself; only this request is lost. */
export class DisconnectedError extends QwerqError {
  static override readonly qwerqKind: string = "DisconnectedError";
  /** The request had been sent, so the broker may have carried it out. */
  readonly maybeStored: boolean;

  constructor(
    maybeStored: boolean,
    message: string = maybeStored
      ? "maybe stored: the connection was lost before the broker replied (with an idempotencyKey the client publishes again)"
      : "not sent: the connection was lost before; send it again",
  ) {
    super("disconnected", message);
    this.maybeStored = maybeStored;
  }

  override get retryable(): boolean {
    return true;
  }
}

/** The caller gave up on a publish, by its signal. The name is that of the signal's reason, such as `TimeoutError`, which is the `cause`. */
export class AbortedError extends QwerqError {
  static override readonly qwerqKind: string = "AbortedError";
  override readonly name: string = "AbortedError";
  /** The message had been sent, so the broker may have stored it. Otherwise it is not sent any more. */
  readonly maybeStored: boolean;

  constructor(maybeStored: boolean, reason: unknown) {
    const why = reason instanceof Error ? reason.message : String(reason);
    super("cancelled", `${maybeStored ? "maybe stored: the caller gave up before the broker answered" : "not sent: the caller gave up"} (${why})`, {
      cause: reason,
    });
    this.maybeStored = maybeStored;
    this.name = reason instanceof Error ? reason.name : this.name;
  }
}

/** Some messages of a batch were not published. */
export class BatchError extends QwerqError {
  static override readonly qwerqKind: string = "BatchError";
  /** What became of each message, in their order: what was published, or the error. */
  readonly results: readonly (Published | QwerqError)[];

  constructor(results: readonly (Published | QwerqError)[]) {
    const errors = results.filter((result) => result instanceof QwerqError);
    const [first] = errors as [QwerqError, ...QwerqError[]];
    const place = results.indexOf(first) + 1;
    super(first.code, `${errors.length} of ${results.length} messages were not published; the first is message ${place}: ${first.message}`, {
      number: first.number,
      details: { ...first.details },
      retryAfterMs: first.retryAfterMs,
      cause: first,
    });
    this.results = results;
  }

  /** Whether all that failed may succeed later. */
  override get retryable(): boolean {
    return this.results.every((result) => !(result instanceof QwerqError) || result.retryable);
  }
}

/** No broker could be reached. */
export class ConnectError extends QwerqError {
  static override readonly qwerqKind: string = "ConnectError";

  constructor(tried: readonly string[], cause: unknown) {
    super("connect-failed", `cannot reach a broker (tried: ${tried.join(", ")}); is it running, and is the address right?`, { cause });
  }

  override get retryable(): boolean {
    return true;
  }
}

/** The client was closed, by `close` or because it gave up on connecting again. */
export class ClosedError extends QwerqError {
  static override readonly qwerqKind: string = "ClosedError";

  constructor() {
    super("closed", "the client is closed; connect a new one");
  }
}

/** A payload is not the message that the contract says. */
export class DecodeError extends QwerqError {
  static override readonly qwerqKind: string = "DecodeError";

  constructor(what: string, messageType: string, cause: unknown) {
    super("undecodable", `${what} is not a ${messageType}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
  }
}

/** The error that the broker's message says. */
export function fromWire(error: WireError): QwerqError {
  const facts: ErrorFacts = {
    number: error.code,
    details: { ...error.details },
    retryAfterMs: error.retryAfterMs > 0n ? Number(error.retryAfterMs) : undefined,
  };
  const message = error.message === "" ? error.name : error.message;
  switch (Math.floor(error.code / 1000)) {
    case 1:
      return new RefusedError(error.name, message, facts);
    case 2:
      return new UnavailableError(error.name, message, facts);
    case 3:
      return new ProtocolError(error.name, message, facts);
    default:
      return new FaultError(error.name, message, facts);
  }
}

/** The leader is gone with a call: nobody knows what became of it. */
export function callLost(): UnavailableError {
  const message = "the leader was lost with the call; whether it ran is not known";
  return new UnavailableError("responder-lost", message, { number: 2005 });
}

/** Returns the error for a sent call whose connection ended. Unlike a publish, it has no key. */
export function callDisconnected(): DisconnectedError {
  return new DisconnectedError(true, "the connection ended before the reply arrived; the call may have run");
}

/** The lease ended with its connection, its subscription or its time. */
export function staleLease(message = "the lease has ended; settle the next delivery of the message"): RefusedError {
  return new RefusedError("stale-lease", message, { number: 1012 });
}

/** The program has given a value that no broker takes. */
export function invalid(message: string): RefusedError {
  return new RefusedError("invalid-argument", message, { number: 1001 });
}

/** Returns a rejection handler that turns the error with that code into `undefined`, and rethrows any other. */
export function ignoreCode(code: ErrorCode): (error: unknown) => undefined {
  return (error) => {
    if (error instanceof QwerqError && error.code === code) {
      return undefined;
    }
    throw error;
  };
}
