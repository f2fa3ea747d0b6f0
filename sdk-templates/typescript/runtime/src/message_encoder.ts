// Encodes the program's messages for publishes, results, calls, schedules and the outbox. It
// checks value rules; `message_plan` checks and writes the fields.

import { type DescMessage, type Message, fromBinary } from "@bufbuild/protobuf";

import { RefusedError } from "./errors.js";
import { limited } from "./failure.js";
import { planOf } from "./message_plan.js";
import { PATH_BYTES_MAX, ValueError } from "./value_error.js";
import { conversionTo } from "./well_known.js";
import { Writer } from "./writer.js";

/** The buffer of a larger message is not kept for the next one. */
const REUSED_BYTES_MAX = 256 * 1024;

/** For each message type, a function that throws if a value rule is broken. See `value_rules`. */
export const RULE_CHECKS: WeakMap<DescMessage, (message: Message) => void> = new WeakMap();

let idleWriter: Writer | undefined;

/** Encodes a message. Throws a RefusedError with the path of a value that would arrive changed. */
export type Encode = (message: unknown) => Uint8Array;

/** Returns the encoder for a message type. */
export function encoder(schema: DescMessage): Encode {
  const convert = conversionTo(schema);

  return (given) => {
    // A handler that replies with a type like Empty need not return anything.
    const message = schema.fields.length === 0 ? (given ?? {}) : given;
    // A getter of the message may encode another message, which then needs a writer of its own.
    const writer = idleWriter ?? new Writer();
    idleWriter = undefined;

    try {
      planOf(schema).write({ writer, depth: 0 }, convert?.(message) ?? message);
    } catch (error) {
      throw error instanceof ValueError ? refusal(schema, error) : error;
    }
    const bytes = writer.finish();
    if (bytes.length <= REUSED_BYTES_MAX) {
      idleWriter = writer;
    }

    // The rules see the same values as the broker, such as a float rounded to 32 bits.
    RULE_CHECKS.get(schema)?.(fromBinary(schema, bytes));
    return bytes;
  };
}

function refusal(schema: DescMessage, error: ValueError): RefusedError {
  const path = limited(error.path, PATH_BYTES_MAX);
  return new RefusedError(
    "invalid-argument",
    `cannot encode ${schema.name}${path}: ${error.message}`,
    {
      number: 1001,
      details: { type: schema.typeName, path: path.replace(/^\./, "") },
    },
  );
}
