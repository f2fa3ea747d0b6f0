// Lanes, priorities and the keys of a message: their defaults and limits.

import { checkOptionNames } from "./encode.js";
import { invalid } from "./errors.js";
import type { PublishOptions } from "./publish.js";

/** The priority of a message that has none. */
export const PRIORITY_DEFAULT = 4;

const PRIORITY_MAX = 9;
const LANE_BYTES_MAX = 128;
const DELAY_KEY_BYTES_MAX = 256;
const UNIQUE_KEY_BYTES_MAX = 1024;

const OPTION_NAMES: Record<keyof PublishOptions, true> = {
  headers: true, orderingKey: true, lane: true, priority: true, idempotencyKey: true, delayMs: true, deliverAt: true, delayKey: true,
  maxDelayMs: true, uniqueKey: true, parts: true, part: true, ttlMs: true, id: true, signal: true,
};

/** Refuses what no broker takes, and what would not reach it as the program meant it. */
export function checkFlowOptions(options: PublishOptions): void {
  checkOptionNames("a publish", options, OPTION_NAMES);
  const { lane, priority, delayKey, uniqueKey, idempotencyKey, orderingKey } = options;
  checkNoObject("idempotency key", idempotencyKey);
  checkNoObject("ordering key", orderingKey);
  if (idempotencyKey === "") {
    throw invalid("the idempotency key is empty, so it would not deduplicate; set a key, or leave the option out");
  }
  const number = priority ?? PRIORITY_DEFAULT;
  if (!(Number.isInteger(number) && number >= 0 && number <= PRIORITY_MAX)) {
    const given = typeof number === "number" ? number : `a ${typeof number}`;
    throw invalid(`the priority is ${given}; use a whole number from 0 to ${PRIORITY_MAX}, where ${PRIORITY_MAX} goes first`);
  }
  checkText("lane", lane ?? "", LANE_BYTES_MAX);
  checkText("delay key", delayKey ?? "", DELAY_KEY_BYTES_MAX);
  checkText("unique key", uniqueKey ?? "", UNIQUE_KEY_BYTES_MAX);
}

/** Refuses a key that no message has. */
export function checkKeyToCancel(delayKey: string): void {
  checkText("delay key", delayKey ?? "", DELAY_KEY_BYTES_MAX);
  if (!delayKey) {
    throw invalid("the delay key is empty; give the key that the message was published with");
  }
}

/** All plain objects have the same text, `[object Object]`. A number keeps its identity. */
function checkNoObject(what: string, key: unknown): void {
  if (Object(key) === key) {
    throw invalid(`the ${what} is an object; use a string`);
  }
  if (Number.isNaN(key)) {
    throw invalid(`the ${what} is NaN; use a string`);
  }
}

function checkText(what: string, text: string, bytesMax: number): void {
  if (typeof text !== "string") {
    throw invalid(`the ${what} is ${typeof text === "object" ? "an" : "a"} ${typeof text}; use a string`);
  }
  // A UTF-16 unit takes at most three bytes.
  const bytes = text.length * 3 > bytesMax ? new TextEncoder().encode(text).length : 0;
  if (bytes > bytesMax) {
    throw invalid(`the ${what} has ${bytes} bytes; use at most ${bytesMax}`);
  }
}
