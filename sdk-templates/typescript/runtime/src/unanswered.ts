// Counts the publishes of each queue that have no result yet, so that a cancel can wait for those before it. The order of the frames is not
// enough: a publish may wait for room, and is sent again after `overloaded` and after a lost connection.

/** The publishes to a queue between two cancels. */
export class Generation {
  /** Resolves when all earlier generations have their results. */
  readonly #earlier: Promise<void> | undefined;
  #count = 0;
  #done: (() => void) | undefined;

  constructor(earlier?: Promise<void>) {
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
  }

  /** Nothing begins any more. Resolves when this generation and all earlier ones have their results. */
  async close(): Promise<void> {
    if (this.#count > 0) {
      await new Promise<void>((resolve) => (this.#done = resolve));
    }
    await this.#earlier;
  }
}

/** The generations of one client. */
export class Unanswered {
  readonly #open = new Map<string, Generation>();

  /** A publish begins. Call `end` of what this gives when its result is there. */
  begin(queue: string): Generation {
    let open = this.#open.get(queue);
    if (open === undefined) {
      open = new Generation();
      this.#open.set(queue, open);
    }
    return open.begin();
  }

  /** Resolves when all publishes that have begun so far have their results. */
  allAnswered(): Promise<unknown> {
    return Promise.all([...this.#open.keys()].map((queue) => this.answered(queue)));
  }

  /** Resolves when all publishes to the queue that have begun so far have their results. */
  answered(queue: string): Promise<void> | undefined {
    const answered = this.#open.get(queue)?.close();
    if (answered !== undefined) {
      this.#open.set(queue, new Generation(answered));
    }
    return answered;
  }
}
