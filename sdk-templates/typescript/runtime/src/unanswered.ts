// Counts the publishes of each queue that have no result yet, so that a cancel can wait for those before it. The order of the frames is not
// enough: a publish may wait for room, and is sent again after `overloaded` and after a lost connection.

/** The publishes to a queue between two cancels. */
export class Generation {
  /** Resolves when all earlier generations have their results. */
  readonly #earlier: Promise<void> | undefined;
  readonly #ended: () => void;
  #count = 0;
  #done: (() => void) | undefined;

  /** `ended` is called for each publish that has its result. */
  constructor(ended: () => void, earlier?: Promise<void>) {
    this.#ended = ended;
    this.#earlier = earlier;
  }

  begin(): this {
    this.#count += 1;
    return this;
  }

  end(): void {
    this.#count -= 1;
    if (this.#count === 0) {
      this.#done?.();
    }
    this.#ended();
  }

  /** Nothing begins any more. Resolves when this generation and all earlier ones have their results. */
  async close(): Promise<void> {
    if (this.#count > 0) {
      await new Promise<void>((resolve) => (this.#done = resolve));
    }
    await this.#earlier;
  }
}

/** A queue that has publishes without a result. */
interface Busy {
  /** The number of those publishes, in all generations. */
  count: number;
  open: Generation;
  readonly ended: () => void;
}

/** The generations of one client. A program may publish to ever new queues, so idle ones are forgotten. */
export class Unanswered {
  readonly #queues = new Map<string, Busy>();
  readonly #onIdle: (queue: string) => void;

  /** `onIdle` is called when all publishes to a queue have their results. */
  constructor(onIdle: (queue: string) => void) {
    this.#onIdle = onIdle;
  }

  /** A publish begins. Call `end` of what this gives when its result is there. */
  begin(queue: string): Generation {
    const busy = this.#queues.get(queue) ?? this.#add(queue);
    busy.count += 1;
    return busy.open.begin();
  }

  /** Resolves when all publishes that have begun so far have their results. */
  allAnswered(): Promise<unknown> {
    return Promise.all([...this.#queues.keys()].map((queue) => this.answered(queue)));
  }

  /** Resolves when all publishes to the queue that have begun so far have their results. */
  answered(queue: string): Promise<void> | undefined {
    const busy = this.#queues.get(queue);
    if (busy === undefined) {
      return undefined;
    }
    const answered = busy.open.close();
    busy.open = new Generation(busy.ended, answered);
    return answered;
  }

  #add(queue: string): Busy {
    const ended = (): void => {
      busy.count -= 1;
      if (busy.count === 0) {
        this.#queues.delete(queue);
        this.#onIdle(queue);
      }
    };
    const busy: Busy = { count: 0, open: new Generation(ended), ended };
    this.#queues.set(queue, busy);
    return busy;
  }
}
