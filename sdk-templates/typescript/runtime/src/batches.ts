// Messages that are handled together: so many, or as many as have come when the first one has waited long enough. Knows no handler and no broker.

import { backupTimer } from "./real_timers.js";
import type { Gate } from "./shared_limit.js";
import { TIMER_MS_MAX } from "./shutdown.js";

/** When a batch is complete. */
export interface BatchLimits {
  /** Messages of a batch at most. Default: 100. */
  messages?: number;
  /** How long its first message waits for others. Default: 1 s. */
  waitMs?: number;
}

/** What can be given back as if it had not been delivered. */
interface Releasable {
  release(): void;
}

interface Waiting<M> {
  readonly message: M;
  until: number;
  done(): void;
}

/** The batches of one queue. */
export class Batches<M extends Releasable> {
  /** Whether a test broker is draining. A batch then waits in real time, because the test cannot advance its fake timers. */
  isDraining: () => boolean = () => false;
  readonly #limits: Required<BatchLimits> & { readonly concurrency: number };
  readonly #work: (messages: readonly M[]) => Promise<void>;
  readonly #gate: Gate | undefined;
  #waiting: Waiting<M>[] = [];
  #running = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #cancelBackup: (() => void) | undefined;
  #over = false;

  /** `work` never rejects; `concurrency` batches are worked on at once, each with a slot of `gate` if there is one. */
  constructor(limits: Required<BatchLimits> & { readonly concurrency: number }, work: (messages: readonly M[]) => Promise<void>, gate?: Gate) {
    this.#gate = gate;
    this.#limits = limits;
    this.#work = work;
  }

  /** Resolves when the batch is done that the message came into. */
  add(message: M): Promise<void> {
    return new Promise((done) => {
      this.#waiting.push({ message, done, until: performance.now() + this.#limits.waitMs });
      this.#begin();
    });
  }

  /** Nothing more is begun: what waits goes back, and so does what still comes. */
  giveBack(): void {
    this.#over = true;
    this.#releaseAll();
  }

  #releaseAll(): void {
    this.#gate?.cancel();
    clearTimeout(this.#timer);
    this.#cancelBackup?.();
    for (const { message, done } of this.#waiting.splice(0)) {
      message.release();
      done();
    }
  }

  #begin(): void {
    if (this.#over) {
      this.#releaseAll();
      return;
    }
    clearTimeout(this.#timer);
    this.#cancelBackup?.();
    const { messages, concurrency } = this.#limits;
    for (let [first] = this.#waiting; first !== undefined && this.#running < concurrency; [first] = this.#waiting) {
      const leftMs = first.until - performance.now();
      if (this.#waiting.length < messages && leftMs > 0) {
        this.#timer = setTimeout(() => this.#begin(), Math.min(leftMs, TIMER_MS_MAX));
        this.#backUpTimer(Math.min(leftMs, TIMER_MS_MAX));
        this.#gate?.cancel();
        return;
      }
      if (this.#gate?.reserve(() => this.#begin()) === false) {
        return;
      }
      void this.#run(this.#waiting.splice(0, messages));
    }
    if (this.#waiting.length === 0) {
      this.#gate?.cancel();
    }
  }

  #backUpTimer(ms: number): void {
    const beginIfDraining = (): void => {
      if (this.isDraining()) {
        this.#waiting.forEach((waiting) => (waiting.until = -Infinity));
        this.#begin();
      } else {
        this.#backUpTimer(ms);
      }
    };
    this.#cancelBackup = backupTimer(beginIfDraining, ms, { unref: true });
  }

  async #run(batch: readonly Waiting<M>[]): Promise<void> {
    this.#running += 1;
    await this.#work(batch.map(({ message }) => message));
    this.#running -= 1;
    batch.forEach(({ done }) => done());
    this.#begin();
  }
}
