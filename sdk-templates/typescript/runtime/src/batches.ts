// Collects messages into batches, and decides when a batch stops waiting for more. It depends on no handler and no connection.

import type { Arrival } from "./delivery_decoder.js";
import type { Delivery } from "./delivery.js";
import { backupTimer } from "./real_timers.js";
import type { Gate } from "./shared_limit.js";
import { TIMER_MS_MAX } from "./shutdown.js";
import type { Millis } from "./time.js";
import { afterRound } from "./turns.js";

/** An earlier last attempt stays in its batch, or a `max_deliveries` of 1 would end all batching. */
const ALONE_FROM_ATTEMPT = 3;

/** A subscription passes its buffered messages on one by one. After a pause of this length, it has none left. */
const HANDOVER_MS = 1;

/** When a batch is complete. */
export interface BatchLimits {
  /** Messages of a batch at most. Default: 100. */
  messages?: number;
  /** How long its first message waits for others, unless the backlog waits for the batch. Default: 1 s. */
  waitMs?: Millis;
  /**
   * Whether a batch may have several messages of an ordering key, in order. If one of them fails, the later ones are redelivered after it and use
   * up no attempt. Default: false, one message of each key.
   */
  keyRuns?: boolean;
}

type Limits = Required<BatchLimits> & { readonly waitMs: number; readonly concurrency: number };

/** What a message's frames say about its batch. */
interface Hints {
  follows?: bigint | undefined;
  /** The number of reports of a blocked backlog that came before it. */
  reportsBefore?: number;
  /** If it begins a key run, the number of the run's messages that arrived in a row. */
  runLength?: number;
}

/** Exposes the hints of a message, which `Delivery` keeps private. */
class Hinted {
  readonly hints: Hints;

  constructor(_queue: string, arrival: Arrival) {
    this.hints = arrival;
  }
}

interface Waiting {
  readonly message: Delivery<unknown>;
  readonly hints: Hints;
  until: number;
  done(): void;
}

/** The batches of one queue. */
export class Batches {
  /** Whether a test broker is draining. A batch then waits in real time, because the test cannot advance its fake timers. */
  isDraining: () => boolean = () => false;
  readonly #limits: Limits;
  readonly #work: (messages: readonly Delivery<unknown>[]) => Promise<void>;
  readonly #arrivals: Arrivals;
  readonly #gate: Gate | undefined;
  #waiting: Waiting[] = [];
  /** How many of the waiting messages run alone. */
  #alone = 0;
  /** With key runs, the sequence numbers of the waiting messages. */
  readonly #seqs = new Set<bigint>();
  /** Whether the subscription has had the time to pass on all of its messages. */
  #hasAll = false;
  #running = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #cancelBackup: (() => void) | undefined;
  #over = false;

  /** `work` never rejects; `concurrency` batches are worked on at once, each with a slot of `gate` if there is one. */
  constructor(limits: Limits, arrivals: Arrivals, work: (messages: readonly Delivery<unknown>[]) => Promise<void>, gate?: Gate) {
    this.#gate = gate;
    this.#limits = limits;
    this.#arrivals = arrivals;
    this.#work = work;
    arrivals.blocked = (): void => this.#begin();
  }

  /** Resolves when the batch is done that the message came into. */
  add(message: Delivery<unknown>): Promise<void> {
    return new Promise((done) => {
      this.#enqueue({ message, hints: this.#arrivals.hintsOf(message), done, until: performance.now() + this.#limits.waitMs });
      this.#hasAll = false;
      this.#begin();
    });
  }

  /** Nothing more is begun: what waits goes back, and so does what still comes. */
  giveBack(): void {
    this.#over = true;
    this.#releaseAll();
  }

  /** Lets a message wait, or releases it if its run has begun in an earlier batch. */
  #enqueue(waiting: Waiting): void {
    const { message, hints } = waiting;
    if (hints.follows !== undefined && !this.#seqs.has(hints.follows)) {
      release(waiting);
      return;
    }
    this.#waiting.push(waiting);
    this.#alone += Number(runsAlone(message));
    if (this.#limits.keyRuns && !message.stale) {
      this.#seqs.add(message.seq);
    }
  }

  #takeAll(): Waiting[] {
    this.#alone = 0;
    this.#seqs.clear();
    return this.#waiting.splice(0);
  }

  #releaseAll(): void {
    this.#gate?.cancel();
    clearTimeout(this.#timer);
    this.#cancelBackup?.();
    this.#takeAll().forEach(release);
  }

  #begin(): void {
    if (this.#over) {
      this.#releaseAll();
      return;
    }
    clearTimeout(this.#timer);
    this.#cancelBackup?.();
    for (let [first] = this.#waiting; first !== undefined && this.#running < this.#limits.concurrency; [first] = this.#waiting) {
      const leftMs = Math.min(this.#leftMs(first), TIMER_MS_MAX);
      if (leftMs > 0) {
        this.#timer = setTimeout(() => this.#beginWithAll(), leftMs);
        this.#backUpTimer(leftMs);
        this.#gate?.cancel();
        return;
      }
      if (this.#gate?.reserve(() => this.#begin()) === false) {
        return;
      }
      void this.#run(this.#takeBatch());
    }
    if (this.#waiting.length === 0) {
      this.#gate?.cancel();
    }
  }

  #beginWithAll(): void {
    this.#hasAll = true;
    const [first] = this.#waiting;
    if (this.isDraining() || (first !== undefined && this.#arrivals.holdsUpBacklog(first.hints))) {
      // The subscription may only be pausing for the client's turn. Other batches begin at once, as tests with fake timers expect.
      afterRound(() => this.#begin());
    } else {
      this.#begin();
    }
  }

  /** Returns how much longer the next batch waits for more messages. */
  #leftMs(first: Waiting): number {
    if (this.#waiting.length >= this.#limits.messages || this.#alone > 0) {
      return 0;
    }
    const handoverMs = this.#hasAll ? 0 : HANDOVER_MS;
    if (this.#arrivals.holdsUpBacklog(first.hints)) {
      return handoverMs;
    }
    const leftMs = first.until - performance.now();
    // The rest of a run would miss its batch, and be delivered again.
    return this.#limits.keyRuns ? Math.max(leftMs, handoverMs) : leftMs;
  }

  /** Removes the next batch from the waiting messages. It has at least one. */
  #takeBatch(): Waiting[] {
    if (this.#limits.keyRuns) {
      // A run may have lost a lease while it waited.
      this.#takeAll().forEach((waiting) => this.#enqueue(waiting));
    }

    const all = this.#takeAll();
    const startsNext = ({ message, hints }: Waiting, at: number): boolean =>
      at > 0 && (runsAlone(message) || runsAlone((all[0] as Waiting).message) || at + (hints.runLength ?? 1) > this.#limits.messages);
    const end = all.findIndex(startsNext);
    if (end > 0) {
      all.splice(end).forEach((waiting) => this.#enqueue(waiting));
    }
    return all;
  }

  #backUpTimer(ms: number): void {
    const beginIfDraining = (): void => {
      if (this.isDraining()) {
        this.#waiting.forEach((waiting) => (waiting.until = -Infinity));
        this.#beginWithAll();
      } else {
        this.#backUpTimer(ms);
      }
    };
    this.#cancelBackup = backupTimer(beginIfDraining, ms, { unref: true });
  }

  async #run(batch: readonly Waiting[]): Promise<void> {
    this.#running += 1;
    await this.#work(batch.map(({ message }) => message));
    this.#running -= 1;
    batch.forEach(({ done }) => done());
    this.#hasAll = false;
    this.#begin();
  }
}

/** Watches the frames of a batch handler's subscription, ahead of the messages that it passes on. */
export class Arrivals {
  /** Called when the broker reports that the backlog waits for the messages so far. */
  blocked: () => void = () => {};
  #reports = 0;
  /** The first and the last message of the newest run. */
  #run: { readonly first: Hints; last: bigint } | undefined;

  /** Records the messages of a frame. A frame without messages is such a report. */
  record(arrivals: readonly (Arrival & Hints)[]): void {
    for (const arrival of arrivals) {
      arrival.reportsBefore = this.#reports;
      if (arrival.follows === undefined) {
        this.#run = { first: arrival, last: arrival.seq };
      } else if (arrival.follows === this.#run?.last) {
        this.#run.first.runLength = (this.#run.first.runLength ?? 1) + 1;
        this.#run.last = arrival.seq;
      }
    }
    if (arrivals.length === 0) {
      this.#reports += 1;
      this.blocked();
    }
  }

  /** Returns the hints of a message. */
  hintsOf(message: Delivery<unknown>): Hints {
    return this.#run === undefined ? {} : message.as(Hinted).hints;
  }

  /** Whether the broker has reported a blocked backlog since a message arrived. */
  holdsUpBacklog({ reportsBefore }: Hints): boolean {
    return reportsBefore !== undefined && reportsBefore < this.#reports;
  }
}

/** Whether this is a last attempt that no bad message may spoil by sharing its batch. */
function runsAlone(message: Delivery<unknown>): boolean {
  return message.isLastAttempt && message.attempt >= ALONE_FROM_ATTEMPT;
}

function release({ message, done }: Waiting): void {
  message.release();
  done();
}
