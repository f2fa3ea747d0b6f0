// The features of HELLO: what needs one, and the error when a broker lacks it. An older broker would ignore the new fields. Only the connection
// that writes a frame knows its broker, so `session` checks for the feature each time that it sends.

import type { DescMessage } from "@bufbuild/protobuf";

import { RefusedError } from "./errors.js";
import { PUBLISH, QUEUE, type Table } from "./option_features.js";
import type { PublishOptions } from "./publish.js";
import { PublishItemSchema, QueueOptionsSchema } from "./wire_pb.js";

export { V0_1_1, V0_1_2 } from "./option_features.js";

/** A feature, and what needs it in the words of `unsupported`. */
export type Need = readonly [feature: string, what: string];

/** The newest feature that the options of a message need. */
export function neededByMessage(options: PublishOptions): Need | undefined {
  return neededBy(PUBLISH, PublishItemSchema, options);
}

/** The newest feature that the options of a queue need. */
export function neededByQueue(options: Readonly<Record<string, unknown>>): Need | undefined {
  return neededBy(QUEUE, QueueOptionsSchema, options);
}

/** The tables also list options that this client lacks. A program's own key of such a name is not sent, so it needs nothing. */
function neededBy(table: Table, sent: DescMessage, options: object): Need | undefined {
  for (const [path, need, neutral] of table) {
    let value: unknown = options;
    for (const name of path) {
      value = (value as Record<string, unknown> | null | undefined)?.[name];
    }
    const isSent = value !== undefined && value !== null && (path[0] as string) in sent.field;
    if (isSent && (typeof value === "object" || !neutral.includes(String(value === false ? 0 : value)))) {
      return need;
    }
  }
  return undefined;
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
