// Remembers the failures of submits with retry keys, until a receipt or `close` reports them.

import type { QwerqError } from "./errors.js";
import type { Published } from "./publish.js";
import type { Receipt } from "./publisher.js";

/** The failures that the program has not asked for. It keeps one error for each code. */
export class UnreportedFailures {
  readonly #byCode = new Map<string, { readonly error: QwerqError; count: number }>();

  /** The error of a failure that is still unreported, if there is one. */
  get first(): QwerqError | undefined {
    const [first] = this.#byCode.values();
    return first?.error;
  }

  /** Wraps a receipt, whose failure counts as unreported until the program reads its `result`. */
  track(receipt: Receipt, outcome: Promise<Published>): Receipt {
    let isRead = false;
    let forget: (() => void) | undefined;
    outcome.catch((error: unknown) => {
      if (!isRead) {
        forget = this.#add(error as QwerqError);
      }
    });
    return {
      get result(): Promise<Published> {
        isRead = true;
        forget?.();
        forget = undefined;
        return receipt.result;
      },
    };
  }

  /** Records a failure, and returns the function that removes it. */
  #add(error: QwerqError): () => void {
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
