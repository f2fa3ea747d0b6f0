// The second kind of handler: what it returns leaves with the ack, as the message's result. `status` is the side that reads it.

import { isMessage } from "@bufbuild/protobuf";

import type { Delivery } from "./delivery.js";
import { invalid } from "./errors.js";
import { reasonOf } from "./failure.js";
import { RejectError, checkReturned } from "./verdicts.js";

/** The largest result that a broker keeps. */
const RESULT_BYTES_MAX = 64 * 1024;

/** What a handler of `process` returns: the result, or nothing for an ack without one. */
export type Processed<R> = R | undefined | void | Promise<R | undefined | void>;

/** How a queue writes its results. */
export interface ResultWriter<R> {
  /** The fingerprint of the contract. */
  readonly contract: Uint8Array;
  encode(result: R): Uint8Array;
  /** Whether a value looks like a result. */
  fits?(value: unknown): boolean;
}

/** Where there is no contract, a result is bytes. */
export const RAW_RESULTS: ResultWriter<Uint8Array> = {
  contract: new Uint8Array(0),
  encode(result) {
    if (!ArrayBuffer.isView(result)) {
      throw invalid("without a contract it must be a Uint8Array");
    }
    // It is sent later, and the handler may use its buffer again.
    return new Uint8Array(result.buffer, result.byteOffset, result.byteLength).slice();
  },
};

/** Whether a value is a result: a message of the result's type, or an object with its fields that can be encoded. */
export function isResult<R>({ fits, encode }: ResultWriter<R>, value: unknown): boolean {
  if (fits?.(value) !== true) {
    return false;
  }
  try {
    return isMessage(value) || encode(value as R) !== undefined;
  } catch {
    return false;
  }
}

/** Makes a handler of the first kind. A result that cannot be sent makes a dead letter at once, because a retry would do the work again. */
export function returning<T, C, R>(
  handler: (message: Delivery<T>, context: C) => Processed<R>,
  { contract, encode }: ResultWriter<R>,
): (message: Delivery<T>, context: C) => Promise<void> {
  return async (message, context) => {
    const value = await handler(message, context);
    checkReturned(value);
    if (value === undefined || value === null) {
      return;
    }
    try {
      const result = encode(value as R);
      if (result.length > RESULT_BYTES_MAX) {
        throw invalid(`it has ${result.length} bytes; return at most ${RESULT_BYTES_MAX}`);
      }
      message.returned(result, contract);
    } catch (error) {
      const reason = `the result cannot be sent: ${reasonOf(error)}`;
      message.refuseResult(reason);
      // For hooks and the log.
      throw new RejectError(reason);
    }
  };
}
