// What the program works on at this moment: handlers that run, and messages that a loop has taken and not settled. A client that closes waits
// for it. Knows no connection, so that work goes on when one is lost.

/** The longest that setTimeout waits; it takes more for 1 ms. */
export const TIMER_MS_MAX = 0x7fff_ffff;

/** A timer that does not keep the program alive. */
export function background(act: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(act, Math.max(0, Math.min(ms, TIMER_MS_MAX)));
  (timer as unknown as { unref?(): void }).unref?.();
  return timer;
}

/** All work of one client. */
export class Running {
  #count = 0;
  #waiting: (() => void)[] = [];

  get count(): number {
    return this.#count;
  }

  begin(): void {
    this.#count += 1;
  }

  end(count = 1): void {
    this.#count -= count;
    if (this.#count === 0) {
      this.#waiting.splice(0).forEach((act) => act());
    }
  }

  /** Calls back when nothing runs any more, or when that has taken too long; at once when nothing runs. */
  whenDone(limitMs: number, act: () => void): void {
    if (this.#count === 0) {
      act();
      return;
    }
    const over = (): void => {
      clearTimeout(timer);
      this.#waiting = this.#waiting.filter((other) => other !== over);
      act();
    };
    const timer = setTimeout(over, Math.min(limitMs, TIMER_MS_MAX));
    this.#waiting.push(over);
  }
}

/** The messages that one loop, or whoever fetches, has taken and not settled. */
export class Loop {
  readonly #running: Running;
  #messages = 0;
  #over = false;

  constructor(running: Running) {
    this.#running = running;
  }

  taken(): void {
    if (!this.#over) {
      this.#messages += 1;
      this.#running.begin();
    }
  }

  settled(): void {
    if (!this.#over) {
      this.#messages -= 1;
      this.#running.end();
    }
  }

  /** The subscription was closed, which gives its messages back: nobody waits for them. */
  left(): void {
    if (!this.#over) {
      this.#over = true;
      if (this.#messages > 0) {
        this.#running.end(this.#messages);
      }
    }
  }
}
