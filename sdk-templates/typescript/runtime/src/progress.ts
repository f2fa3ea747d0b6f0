// How far a handler is. It may say so as often as it likes: a few reports a second leave, and the last one always follows.

import { limited } from "./failure.js";
import { background } from "./shutdown.js";

/** The shortest time between two reports about one message. */
const REPORT_MS = 250;

/** As much as the broker keeps of a report's text. */
const TEXT_BYTES_MAX = 256;

/** What a handler has reported. */
export interface Progress {
  /** A whole number from 0 to 100. */
  readonly percent: number;
  readonly text: string;
}

/** Takes the reports about one message. */
export interface Throttle {
  report(percent: number, text: string): void;
  /** Passes on the report that waits, if one does. */
  finish(): void;
}

/** Passes some reports on. */
export function throttled(send: (progress: Progress) => void): Throttle {
  let dueAt = 0;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let last: [percent: number, text: string];
  const flush = (): void => {
    clearTimeout(timer);
    timer = undefined;
    dueAt = performance.now() + REPORT_MS;
    // A report is a hint, so an odd one, such as 0 of 0, fails no attempt.
    send({ percent: Math.floor(Math.min(Math.max(Number(last[0]), 0), 100)) || 0, text: limited(String(last[1]), TEXT_BYTES_MAX) });
  };
  return {
    report(...report) {
      last = report;
      // A handler that blocks the event loop also blocks the timer.
      const leftMs = dueAt - performance.now();
      if (leftMs > 0) {
        timer ??= background(flush, leftMs);
      } else {
        flush();
      }
    },
    finish() {
      if (timer !== undefined) {
        flush();
      }
    },
  };
}
