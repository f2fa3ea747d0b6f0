// Where a message stands, and waiting for its end. The client asks again and again, so the broker keeps nothing for those who wait.

import { onAbort } from "./abort.js";
import type { Decode } from "./delivery.js";
import { checkMillis } from "./encode.js";
import { QwerqError, UnavailableError } from "./errors.js";
import type { Progress } from "./progress.js";
import { backupTimer } from "./real_timers.js";
import { TIMER_MS_MAX } from "./shutdown.js";
import { type Millis, toMillis } from "./time.js";
import type { MessageStatusResponse } from "./wire_pb.js";

/** The first and the longest pause between two questions. */
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 1_000;

/** The last question, at the timeout, has so long for its answer. */
const LAST_ANSWER_MS = 250;

/** Which group is meant. */
export interface StatusOptions {
  /** Absent: `default` if the queue has that group, or else its oldest group. */
  group?: string;
  /** Ends the waiting. The message is not affected. */
  signal?: AbortSignal;
}

/** Where a message stands in one group. A broker that is newer than this client may send other words. */
export interface Status<R> {
  /** `unknown`: the queue has no such message, no dead letter and no record of it. */
  readonly state: "delayed" | "waiting" | "in-flight" | "retrying" | "snoozed" | "dead-letter" | "finished" | "stored" | "unknown" | (string & {});
  /** How it has ended; empty: it has not, or no record says how. */
  readonly outcome: "" | "acknowledged" | "dead-lettered" | "dropped" | "expired" | (string & {});
  /** The group that this is about; empty: the queue has none. */
  readonly group: string;
  /** The attempt that runs, or else the next one. After the end: how many it has had. */
  readonly attempt: number;
  /** The last report of the handler that has the message now. */
  readonly progress: Progress | undefined;
  /** What its handler has returned. */
  readonly result: R | undefined;
  /** The error that ended it, or else that of its last failed attempt; empty: none. */
  readonly error: string;
  /** The reason of its dead letter; empty: it became none. */
  readonly reason: string;
  /** The token has neither `call` nor `look`, so `result`, `error` and `reason` are left out. */
  readonly withheld: boolean;
  /** A sentence for people. For `unknown` it says how far back the records reach, or how to switch them on. */
  readonly note: string;
}

/** The fields of a request that let the broker check a payload against the client's contract. */
export interface Declared {
  readonly contract: Uint8Array;
  readonly descriptors: Uint8Array | undefined;
}

/** The options with which a typed queue asks. */
export interface TypedStatusOptions extends StatusOptions {
  readonly declared?: Declared;
}

/** What the broker's answer says. */
export function statusOf<R>(answer: MessageStatusResponse, decode: Decode<R>): Status<R> {
  const { state, outcome, group, attempt, percent, progressText: text, result, error, reason, withheld, note } = answer;
  const progress = percent === undefined ? undefined : { percent, text };
  return { state, outcome, group, attempt, progress, result: result && decode(result, "the result"), error, reason, withheld, note };
}

/** The time limit of one question. */
export interface Limit {
  readonly ms: number;
  error(): QwerqError;
}

/**
 * Asks until the message is finished. The broker answers with an error when that cannot come. `published` resolves when the message has had time
 * to arrive, and `wakers` end a pause early: `ask` fails when one of them is aborted.
 */
export async function finished<R>(
  id: string,
  timeout: Millis,
  ask: (limit: Limit) => Promise<Status<R>>,
  published: Promise<void> | undefined,
  wakers: readonly (AbortSignal | undefined)[],
  deadlock?: string,
): Promise<R | undefined> {
  const timeoutMs = toMillis("timeoutMs", timeout);
  checkMillis("timeoutMs", timeoutMs ?? Number.NaN);
  const deadline = performance.now() + timeoutMs;
  const leftMs = (): number => deadline - performance.now();
  const advice = deadlock === undefined ? "it may still do so" : `possible deadlock: ${deadlock}`;
  const error = (): QwerqError => new UnavailableError("timeout", `message ${id} has not finished within ${timeoutMs} ms; ${advice}`, { number: 2003 });
  const isAborted = (): boolean => wakers.some((waker) => waker?.aborted);
  const pause = (ms: number, until?: Promise<void>): Promise<void> =>
    new Promise((resolve) => {
      const over = (): void => {
        clearTimeout(timer);
        cancelBackup?.();
        forgets.forEach((forget) => forget());
        resolve();
      };
      const timer = setTimeout(over, isAborted() ? 0 : Math.max(Math.min(ms, leftMs()), 0));
      const cancelBackup = backupTimer(over, ms);
      const forgets = wakers.map((waker) => onAbort(waker, over));
      void until?.then(over);
    });
  if (published !== undefined) {
    await pause(TIMER_MS_MAX, published);
  }
  for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(pauseMs * 1.5, PAUSE_MS_MAX)) {
    try {
      const status = await ask({ ms: Math.max(leftMs(), LAST_ANSWER_MS), error });
      if (status.state === "finished") {
        return status.result;
      }
    } catch (thrown) {
      if (isAborted() || !(thrown instanceof QwerqError && thrown.retryable)) {
        throw thrown;
      }
    }
    if (leftMs() <= 0) {
      throw error();
    }
    await pause(pauseMs);
  }
}
