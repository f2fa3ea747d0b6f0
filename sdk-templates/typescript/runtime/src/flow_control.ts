// The feature `flow-control` of HELLO: what needs it, and the error when a broker lacks it. An older broker would ignore the new fields. Only the
// connection that writes a frame knows its broker, so `session` checks for the feature each time that it sends.

import { RefusedError, invalid } from "./errors.js";
import type { PublishOptions } from "./publish.js";

export const FLOW_CONTROL = "flow-control";

/** The priority of a message that has none. */
export const PRIORITY_DEFAULT = 4;

const PRIORITY_MAX = 9;
const LANE_BYTES_MAX = 128;
const DELAY_KEY_BYTES_MAX = 256;

const QUEUE_OPTIONS = ["laneBy", "laneMaxMessages", "maxInFlight", "rate", "laneMaxInFlight", "laneRate"] as const;

/** Whether a broker that ignores the options would do something else. The default values mean the same to every broker. */
export function needsFlowControl({ lane, priority, delayKey }: PublishOptions): boolean {
  return Boolean(lane || delayKey) || (priority ?? PRIORITY_DEFAULT) !== PRIORITY_DEFAULT;
}

/** What of a queue's options needs the feature, in the words of `unsupported`. */
export function neededBy(options: { readonly [Name in (typeof QUEUE_OPTIONS)[number]]?: unknown }): string | undefined {
  return QUEUE_OPTIONS.some((name) => (options[name] ?? undefined) !== undefined) ? "lanes and limits of deliveries" : undefined;
}

/** Refuses what no broker takes. */
export function checkFlowOptions({ lane, priority, delayKey }: PublishOptions): void {
  const number = priority ?? PRIORITY_DEFAULT;
  if (!(Number.isInteger(number) && number >= 0 && number <= PRIORITY_MAX)) {
    const given = typeof number === "number" ? number : `a ${typeof number}`;
    throw invalid(`the priority is ${given}; use a whole number from 0 to ${PRIORITY_MAX}, where ${PRIORITY_MAX} goes first`);
  }
  checkText("lane", lane ?? "", LANE_BYTES_MAX);
  checkText("delay key", delayKey ?? "", DELAY_KEY_BYTES_MAX);
}

/** Refuses a key that no message has. */
export function checkKeyToCancel(delayKey: string): void {
  checkText("delay key", delayKey ?? "", DELAY_KEY_BYTES_MAX);
  if (!delayKey) {
    throw invalid("the delay key is empty; give the key that the message was published with");
  }
}

function checkText(what: string, text: string, bytesMax: number): void {
  if (typeof text !== "string") {
    throw invalid(`the ${what} is a ${typeof text}; use a string`);
  }
  // A UTF-16 unit takes at most three bytes.
  const bytes = text.length * 3 > bytesMax ? new TextEncoder().encode(text).length : 0;
  if (bytes > bytesMax) {
    throw invalid(`the ${what} has ${bytes} bytes; use at most ${bytesMax}`);
  }
}

/** The broker lacks the feature, which `what` needs. With `maybeStored` an earlier connection has sent the request to a newer broker. */
export function unsupported(what: string, maybeStored: boolean): RefusedError {
  const more = maybeStored ? " (a connection that was lost may have stored the message)" : "";
  const details: Record<string, string> = maybeStored ? { sent: "maybe" } : {};
  return new RefusedError("unsupported", `the broker is too old for ${what}; update the broker${more}`, { number: 1015, details });
}
