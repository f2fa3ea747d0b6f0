// Remembers the failures of submits, until a receipt, a handler's attempt or `close` reports them.

import type { QwerqError } from "./errors.js";

/** The failures that the program has not asked for. It keeps one error for each code. */
export class UnreportedFailures {
  readonly #byCode = new Map<string, { readonly error: QwerqError; count: number }>();

  /** The error of a failure that is still unreported, if there is one. */
  get first(): QwerqError | undefined {
    const [first] = this.#byCode.values();
    return first?.error;
  }

  /** Passes the failure of `outcome` to `log`. It counts as unreported until the returned function is called. */
  track(outcome: Promise<unknown>, log: (error: unknown) => void): () => void {
    let isReported = false;
    let forget: (() => void) | undefined;
    outcome.catch((error: unknown) => {
      log(error);
      if (!isReported) {
        forget = this.add(error as QwerqError);
      }
    });
    return () => {
      isReported = true;
      forget?.();
      forget = undefined;
    };
  }

  /** Records a failure, and returns the function that removes it. */
  add(error: QwerqError): () => void {
    const known = this.#byCode.get(error.code) ?? { error, count: 0 };
    known.count += 1;
    this.#byCode.set(error.code, known);
    return () => {
      known.count -= 1;
      if (known.count === 0) {
        this.#byCode.delete(error.code);
      }
    };
  }
}
