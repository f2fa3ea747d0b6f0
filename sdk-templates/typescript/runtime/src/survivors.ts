// Tracks survivors: handler calls that have outlived their connection. The broker may deliver their
// messages again, or later ones with the same ordering key, and those must wait until they return.

import type { Delivery } from "./delivery.js";
import type { Run } from "./handlers.js";

/** The survivors of one client. A scope identifies a queue and a consumer group. */
export class Survivors {
  /** The keys that each call blocks. */
  readonly #runs = new Map<Run, string[]>();
  readonly #keys = new Set<string>();
  readonly #returned: () => void;

  /** `returned` is called whenever a survivor returns. */
  constructor(returned: () => void) {
    this.#returned = returned;
  }

  get isEmpty(): boolean {
    return this.#runs.size === 0;
  }

  /** Tracks a call until its handler returns, even if it is cancelled, or until `remove`. */
  add(scope: string, run: Run): void {
    if (this.#runs.has(run)) {
      return;
    }
    const keys = run.messages.filter(({ held }) => held).map((message) => keyOf(scope, message));
    this.#runs.set(run, keys);
    keys.forEach((key) => this.#keys.add(key));

    run.onEnd(() => {
      this.remove(run);
    });
  }

  /** Unblocks the messages that wait for a call, if it is tracked. */
  remove(run: Run): void {
    this.#runs.get(run)?.forEach((key) => this.#keys.delete(key));
    if (this.#runs.delete(run)) {
      this.#returned();
    }
  }

  /** Returns whether the message must wait for a survivor. */
  blocks(scope: string, message: Delivery<unknown>): boolean {
    return message.held && this.#keys.has(keyOf(scope, message));
  }
}

/** A redelivered message has the same ordering key, so that key alone is enough if there is one. */
function keyOf(scope: string, { orderingKey, seq, id }: Delivery<unknown>): string {
  return `${scope} ${orderingKey === undefined ? `${seq} ${id}` : `key ${orderingKey}`}`;
}
