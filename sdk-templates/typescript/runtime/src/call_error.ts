// The error with which a handler fails a call. `responder` sends it.

import { NUMBERS } from "./codes.js";
import { APPLICATION_ERROR, type ErrorCode, QwerqError } from "./errors.js";

/** Any code. Editors suggest the standard ones. */
type Code =
  | "not-found"
  | "already-exists"
  | "permission-denied"
  | "unauthenticated"
  | "failed-precondition"
  | ErrorCode
  | (string & {});

type Details = Record<string, string>;

/**
 * Throw this in a handler to send the caller a code, a message and details. Ordinary errors reach
 * the caller as `internal`.
 *
 * @example throw new CallError(CallError.NOT_FOUND, "no such wallet", { wallet: id });
 */
export class CallError extends QwerqError {
  static override readonly qwerqKind: string = "CallError";

  /** The requested entity does not exist. */
  static readonly NOT_FOUND = "not-found";
  /** The entity to create exists already. */
  static readonly ALREADY_EXISTS = "already-exists";
  /** The caller is known, but may not do this. */
  static readonly PERMISSION_DENIED = "permission-denied";
  /** The caller's credentials are missing or invalid. */
  static readonly UNAUTHENTICATED = "unauthenticated";
  /** The current state does not allow the operation. */
  static readonly FAILED_PRECONDITION = "failed-precondition";

  /**
   * `code` is a constant of this class or your own name, such as `card-declined`. The caller gets a
   * RefusedError. A code of the broker, such as `overloaded`, keeps its number and its class.
   */
  constructor(code: Code, message: string, details?: Details);
  /** Creates an error with an explicit number. */
  constructor(code: string, number: number, message: string, details?: Details);
  constructor(code: string, ...rest: [string, (Details | undefined)?] | Numbered) {
    const [number, message, details] = isNumbered(rest) ? rest : [numberOf(code), ...rest];
    super(code, message, { number, details });
  }

  /** Returns an `invalid-argument` error, for a request with an invalid value. */
  static invalidArgument(message: string): CallError {
    return new CallError("invalid-argument", message);
  }

  /** Tests a caught value: `if (CallError.hasCode(error, CallError.NOT_FOUND))`. */
  static hasCode<C extends Code>(error: unknown, code: C): error is QwerqError & { code: C } {
    return error instanceof QwerqError && error.code === code;
  }
}

type Numbered = [number: number, message: string, details?: Details | undefined];

function isNumbered(rest: unknown[]): rest is Numbered {
  return typeof rest[0] === "number";
}

function numberOf(code: string): number {
  const number = NUMBERS[code];
  return typeof number === "number" ? number : APPLICATION_ERROR;
}
