// Remembers the latest settlement frames, so that the next connection can repeat them. A broker
// that stops may not have stored them, and would then run finished jobs again.

import { joined } from "./exchange.js";
import { encodeFrame } from "./frame.js";

const LEASES_MAX = 4096;
const BYTES_MAX = 1024 * 1024;
const AGE_MS_MAX = 30_000;

/** `confirm = false` and `claim = 0`. In protobuf, the last value of a field counts. */
const REPEAT_FIELDS = /*@__PURE__*/ Uint8Array.of(0x10, 0, 0x58, 0);

interface Settlement {
  readonly opcode: number;
  /** The encoded form is kept, because a lease id is a view that retains its whole message. */
  readonly payload: Uint8Array;
  readonly leases: number;
  readonly sentAt: number;
}

/** A bounded log of settlement frames, oldest first. */
export class RecentSettlements {
  readonly #log: Settlement[] = [];
  #leases = 0;
  #bytes = 0;

  /** Records a frame that settles `leases` leases. */
  add(opcode: number, payload: Uint8Array, leases: number): void {
    this.#log.push({ opcode, payload, leases, sentAt: performance.now() });
    this.#leases += leases;
    this.#bytes += payload.length;
    this.#dropWhile(() => this.#leases > LEASES_MAX || this.#bytes > BYTES_MAX);
  }

  /** Forgets the frames that the broker has had enough time to store. */
  expire(): void {
    this.#dropWhile(({ sentAt }) => performance.now() - sentAt > AGE_MS_MAX);
  }

  /** Returns the frames for a new connection. */
  frames(): Uint8Array[] {
    return this.#log.map(({ opcode, payload }) => {
      const size = payload.length + REPEAT_FIELDS.length;
      return encodeFrame(opcode, undefined, joined([payload, REPEAT_FIELDS], size));
    });
  }

  #dropWhile(isDropped: (oldest: Settlement) => boolean): void {
    for (let oldest = this.#log[0]; oldest && isDropped(oldest); oldest = this.#log[0]) {
      this.#log.shift();
      this.#leases -= oldest.leases;
      this.#bytes -= oldest.payload.length;
    }
  }
}
