// The features of HELLO: what needs one, and the error when a broker lacks it. An older broker would ignore the new fields. Only the connection
// that writes a frame knows its broker, so `session` checks for the feature each time that it sends.

import { RefusedError } from "./errors.js";
import { FLOW_CONTROL, needsFlowControl } from "./flow_control.js";
import type { PublishOptions } from "./publish.js";

/** The feature for all that the release 0.1.1 adds to the protocol. */
export const V0_1_1 = "0.1.1";

/** The same for the release 0.1.2. A broker grants it together with `V0_1_1`. */
export const V0_1_2 = "0.1.2";

/** A feature, and what needs it in the words of `unsupported`. */
export type Need = readonly [feature: string, what: string];

const FLOW_OPTIONS: Need = [FLOW_CONTROL, "lanes, priorities and delay keys"];
const SET_OPTIONS: Need = [V0_1_1, "a longest delay, unique keys and parts"];
const REQUIRE_SUCCESS: Need = [V0_1_2, "a set that requires success"];

const FLOW_QUEUE_OPTIONS = ["laneBy", "laneMaxMessages", "maxInFlight", "rate", "laneMaxInFlight", "laneRate"];
const NEWEST_QUEUE_OPTIONS = ["keepFinishedMs", "keepFinishedBytes", "findBy", "burst", "laneBurst"];

/** The newest feature that the options of a message need. */
export function neededByMessage(options: PublishOptions): Need | undefined {
  if (options.parts?.requireSuccess) {
    return REQUIRE_SUCCESS;
  }
  if (options.uniqueKey || (options.maxDelayMs ?? options.parts ?? options.part ?? undefined) !== undefined) {
    return SET_OPTIONS;
  }
  return needsFlowControl(options) ? FLOW_OPTIONS : undefined;
}

/** The newest feature that the options of a queue need. */
export function neededByQueue(options: Readonly<Record<string, unknown>>): Need | undefined {
  const has = (names: string[]): boolean => names.some((name) => (options[name] ?? undefined) !== undefined);
  if (has(NEWEST_QUEUE_OPTIONS)) {
    return [V0_1_1, "records of finished messages and bursts"];
  }
  return has(FLOW_QUEUE_OPTIONS) ? [FLOW_CONTROL, "lanes and limits of deliveries"] : undefined;
}

/** Whether a broker with those features cannot do it. */
export function lacks(features: readonly string[], need: Need | undefined): need is Need {
  return need !== undefined && !features.includes(need[0]);
}

/** The broker lacks the feature. With `maybeStored` an earlier connection has sent the request to a newer broker. */
export function unsupported([, what]: Need, maybeStored = false): RefusedError {
  const more = maybeStored ? " (a connection that was lost may have stored the message)" : "";
  const details: Record<string, string> = maybeStored ? { sent: "maybe" } : {};
  return new RefusedError("unsupported", `the broker is too old for ${what}; update the broker${more}`, { number: 1015, details });
}
