// Decides whether a client keeps its process alive. It does so until it is closed. After one of its workers has stopped, it does so only while
// it has work: a worker does not close its client, and a program that only runs a worker must end.

import { areTimersFaked } from "./real_timers.js";
import { TIMER_MS_MAX } from "./shutdown.js";

/** How often a client that may let the process end looks for work. */
const LOOK_MS = 50;

/** The one timer of an idle client that the process waits for. */
export class KeepAlive {
  readonly #isBusy: () => boolean;
  #state: "always" | "while-busy" | "over" = "always";
  #usesTestBroker = false;
  #cancelTimer: (() => void) | undefined;

  constructor(isBusy: () => boolean) {
    this.#isBusy = isBusy;
  }

  /** Whether the process may end while the client is open. */
  get isLoose(): boolean {
    return this.#state === "while-busy";
  }

  /** There is work. */
  hold(): void {
    if (this.#cancelTimer !== undefined || this.#state === "over") {
      return;
    }
    if (this.#usesTestBroker && areTimersFaked()) {
      // A fake timer would make `runAllTimers` endless, and a real one would hang a test that does not close its client.
      this.#cancelTimer = (): void => {};
      return;
    }
    const clear = clearTimeout;
    const timer = setTimeout(() => this.#look(), this.isLoose ? LOOK_MS : TIMER_MS_MAX);
    this.#cancelTimer = (): void => clear(timer);
  }

  /** Records that the client has connected to a test broker. */
  useTestBroker(): void {
    this.#usesTestBroker = true;
    this.#look();
  }

  /** From now on only work keeps the process alive. */
  loosen(): void {
    if (this.#state === "always") {
      this.#state = "while-busy";
      this.#look();
    }
  }

  end(): void {
    this.#state = "over";
    this.#look();
  }

  #look(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    if (!this.isLoose || this.#isBusy()) {
      this.hold();
    }
  }
}
