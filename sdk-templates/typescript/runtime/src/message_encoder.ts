// Encodes the program's messages for publishes, results, calls, schedules and the outbox. It
// reports unknown keys and checks value rules; `message_plan` checks and writes the fields.

import { type DescMessage, type Message, fromBinary } from "@bufbuild/protobuf";

import { RefusedError } from "./errors.js";
import { limited } from "./failure.js";
import { type Warner, warnNow } from "./log.js";
import { planOf } from "./message_plan.js";
import { ValueError, below } from "./value_error.js";
import { conversionTo } from "./well_known.js";
import { Writer } from "./writer.js";

/** Keys can come from user input, so their number and length in errors and logs are limited. */
const LOGGED_KEYS_MAX = 256;
const PATH_BYTES_MAX = 200;

/** The buffer of a larger message is not kept for the next one. */
const REUSED_BYTES_MAX = 256 * 1024;

/** For each message type, a function that throws if a value rule is broken. See `value_rules`. */
export const RULE_CHECKS: WeakMap<DescMessage, (message: Message) => void> = new WeakMap();

/** The keys that each logger has been warned of, by message type. */
const LOGGED_KEYS = new WeakMap<Warner, Map<string, Set<string>>>();

let idleWriter: Writer | undefined;

/** Encodes a message. Throws a RefusedError with the path of a value that would arrive changed. */
export type Encode = (message: unknown) => Uint8Array;

/** Returns an encoder. It refuses unknown keys if `strict` is set, and otherwise logs them. */
export function encoder(schema: DescMessage, strict = false, logger: Warner = console): Encode {
  const convert = conversionTo(schema);
  const unknownKey = strict ? refuseKey : logKey.bind(undefined, logger);
  const possibleSubset = logSubset.bind(undefined, logger);

  return (given) => {
    // A handler that replies with a type like Empty need not return anything.
    const message = schema.fields.length === 0 ? (given ?? {}) : given;
    // A getter of the message may encode another message, which then needs a writer of its own.
    const writer = idleWriter ?? new Writer();
    idleWriter = undefined;

    try {
      planOf(schema).write(
        { writer, unknownKey, possibleSubset, depth: 0 },
        convert?.(message) ?? message,
      );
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

function refuseKey(schema: DescMessage, key: string): never {
  const step = /^[\w$]+$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
  throw below(step, new ValueError(describeKey(schema, key)));
}

function logKey(logger: Warner, schema: DescMessage, key: string): void {
  logOnce(logger, schema, key, "an unknown key is not sent", () => describeKey(schema, key));
}

function logSubset(logger: Warner, schema: DescMessage, field: string): void {
  const why = (): string =>
    `a ${schema.typeName} is sent without ${field}, which this program does not read; to forward a whole message, publish its \`payload\``;
  logOnce(logger, schema, field, "a message may be a copy of a subset", why);
}

function logOnce(
  logger: Warner,
  schema: DescMessage,
  key: string,
  event: string,
  why: () => string,
): void {
  const types = LOGGED_KEYS.get(logger) ?? new Map<string, Set<string>>();
  const keys = types.get(schema.typeName) ?? new Set<string>();
  const shortKey = key.length > PATH_BYTES_MAX ? limited(key, PATH_BYTES_MAX) : key;
  if (keys.has(shortKey) || keys.size === LOGGED_KEYS_MAX) {
    return;
  }
  LOGGED_KEYS.set(logger, types.set(schema.typeName, keys.add(shortKey)));

  // The client's own log would fold `line1` and `line2` into one warning.
  warnNow(logger, event, { why: why() });
}

function describeKey(schema: DescMessage, key: string): string {
  const problem = `${schema.typeName} has no field ${JSON.stringify(limited(key, PATH_BYTES_MAX))}`;
  const meant = schema.fields.find((field) =>
    [field.name, field.jsonName, field.localName].includes(key),
  );
  if (meant === undefined) {
    return problem;
  }
  const { oneof, localName } = meant;
  return oneof === undefined
    ? `${problem}; write ${localName}`
    : `${problem}; write ${oneof.localName}: { case: "${localName}", value }`;
}
