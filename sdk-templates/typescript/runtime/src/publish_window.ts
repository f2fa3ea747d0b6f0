// Back-pressure on publishers: so many messages and payload bytes may be unacknowledged; whoever wants more waits in line.

import { onAbort } from "./abort.js";
import { AbortedError } from "./errors.js";

interface Waiter {
  messages: number;
  bytes: number;
  enter(): void;
  fail(error: unknown): void;
}

/** The room for publishes that have no answer yet. */
export class Window {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  #messages = 0;
  #bytes = 0;
  readonly #waiting = new Set<Waiter>();
  #closed: unknown;
  #busySince = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = Math.max(1, messagesMax);
    this.#bytesMax = Math.max(1, bytesMax);
  }

  /** What a payload takes: one that is larger than the whole window takes all of it. */
  cost(payloadBytes: number): number {
    return Math.min(payloadBytes, this.#bytesMax);
  }

  /** The most messages that can be taken at once. */
  get messagesMax(): number {
    return this.#messagesMax;
  }

  /** Since when there have been publishes without an answer all the time; `undefined` while there is none. */
  get busySince(): number | undefined {
    return this.#messages === 0 ? undefined : this.#busySince;
  }

  /** Takes room if it is there and nobody waits for it. */
  tryTake(messages: number, bytes: number): boolean {
    if (this.#closed !== undefined) {
      throw this.#closed;
    }
    if (this.#waiting.size > 0 || !this.#fits(messages, bytes)) {
      return false;
    }
    if (this.#messages === 0) {
      this.#busySince = performance.now();
    }
    this.#messages += messages;
    this.#bytes += bytes;
    return true;
  }

  /** Takes room, waiting for it in line. */
  take(messages: number, bytes: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) {
      return Promise.reject(new AbortedError(false, signal.reason));
    }
    if (this.tryTake(messages, bytes)) {
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        this.#waiting.delete(waiter);
        reject(new AbortedError(false, signal?.reason));
        this.#admit();
      };
      const waiter: Waiter = {
        messages,
        bytes,
        enter: () => {
          forget();
          resolve();
        },
        fail: (error) => {
          forget();
          reject(error);
        },
      };
      const forget = onAbort(signal, abort);
      this.#waiting.add(waiter);
    });
  }

  /** Gives room back. */
  give(messages: number, bytes: number): void {
    this.#messages -= messages;
    this.#bytes -= bytes;
    this.#admit();
  }

  /** From now on every taker gets the error. */
  close(error: unknown): void {
    this.#closed = error;
    this.#waiting.forEach((waiter) => waiter.fail(error));
    this.#waiting.clear();
  }

  #fits(messages: number, bytes: number): boolean {
    return this.#messages + messages <= this.#messagesMax && this.#bytes + bytes <= this.#bytesMax;
  }

  #admit(): void {
    for (const next of this.#waiting) {
      if (!this.#fits(next.messages, next.bytes)) {
        return;
      }
      this.#waiting.delete(next);
      this.#messages += next.messages;
      this.#bytes += next.bytes;
      next.enter();
    }
  }
}
