// Keeps a handler that replays a stream without a group from losing events. The broker cannot
// redeliver them. So a snoozed event waits in the client, and a failure ends the subscription.

import type { Delivery } from "./delivery.js";
import { type QwerqError, RefusedError } from "./errors.js";
import type { Say } from "./lease.js";
import type { Log } from "./log.js";
import * as Opcode from "./opcode.js";
import { sleep } from "./sleep.js";

/** Whether the settlement is a reject, or a nack that is no snooze. */
export function isFailure(say: Say | undefined): boolean {
  return say?.opcode === Opcode.Reject || (say?.opcode === Opcode.Nack && say.snooze !== true);
}

/** Whether the settlement is a snooze or a release. */
export function isWait(say: Say | undefined): boolean {
  return say !== undefined && say.opcode !== Opcode.Ack && !isFailure(say);
}

/** Acts on the outcomes of one handler's messages that have no lease. */
export class Replay {
  /** The failure that has ended the replay. */
  error: QwerqError | undefined;
  readonly #log: Log;
  readonly #stop: (error: QwerqError) => void;
  readonly #ended = new AbortController();

  /** `stop` ends the subscription with an error. */
  constructor(log: Log, stop: (error: QwerqError) => void) {
    this.#log = log;
    this.#stop = stop;
  }

  /** Ends the snoozes, because the subscription has ended. */
  end(): void {
    this.#ended.abort();
  }

  /** Ends the subscription if one of a call's messages has failed. */
  stopIfFailed(messages: readonly Delivery<unknown>[], cause: unknown): void {
    const failed = messages.find(({ outcome }) => isFailure(outcome));
    if (failed === undefined || this.error !== undefined) {
      return;
    }
    const text =
      `the handler of stream ${failed.queue} failed at offset ${failed.seq}, ` +
      `and has no group to retry it: ${failed.outcome?.reason ?? ""}`;
    this.error = new RefusedError("group-required", text, { number: 1006, cause });
    this.#stop(this.error);
  }

  /**
   * Waits for the longest snooze among a call's messages, and returns those to handle again. Returns
   * none if the subscription ends first.
   */
  async awaitSnoozed<T>(messages: readonly Delivery<T>[]): Promise<Delivery<T>[]> {
    const snoozed = messages.filter(({ outcome }) => isWait(outcome));
    let delayMs = 0;
    for (const message of snoozed) {
      delayMs = Math.max(delayMs, Number(message.outcome?.delayMs ?? 0));
      message.forgetOutcome();
    }

    try {
      await sleep(delayMs, this.#ended.signal);
      return snoozed;
    } catch {
      const { queue, seq } = snoozed[0] as Delivery<T>;
      const why = `offset ${seq} is not handled`;
      this.#log.warn("a replay has stopped during a snooze", { queue, why });
      return [];
    }
  }
}
