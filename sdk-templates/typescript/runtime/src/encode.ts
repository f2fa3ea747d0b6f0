// What this side says, as bytes. Fields that are `undefined` are left out, so that options can be passed on as they are.

import { create } from "@bufbuild/protobuf";
import type { DescMessage, MessageInitShape } from "@bufbuild/protobuf";

import { invalid } from "./errors.js";
import { type Millis, type Time, hasFixedLength, isDuration, toEpochMillis, toMillis } from "./time.js";
import { toWireBytes } from "./wire_codec.js";

type OrUndefined<T> = { [P in keyof T]?: T[P] | undefined };

/** The fields of a message, or the message. */
export type Fields<D extends DescMessage> = MessageInitShape<D> | OrUndefined<MessageInitShape<D>>;

/** The bytes of a message. */
export function encode<D extends DescMessage>(schema: D, fields: Fields<D>): Uint8Array {
  return toWireBytes(schema, create(schema, fields as MessageInitShape<D>));
}

/** As `encode`, for requests that contain the program's text. Refuses text that the encoder would change. */
export function encodeExactly<D extends DescMessage>(schema: D, fields: Fields<D>): Uint8Array {
  const bytes = encode(schema, fields);
  // The encoder writes U+FFFD for half a character, and that begins with this byte.
  if (bytes.includes(0xef)) {
    checkWellFormed(fields, schema.name);
  }
  return bytes;
}

/** Refuses half of a surrogate pair anywhere in the value, which `path` names. */
export function checkWellFormed(value: unknown, path: string): void {
  if (typeof value === "string" && /\p{Cs}/u.test(value)) {
    throw invalid(`${path} has half of a surrogate pair, which UTF-8 cannot hold; cut text between characters, or call toWellFormed()`);
  }
  if (typeof value === "object" && value !== null && !ArrayBuffer.isView(value)) {
    for (const [key, inner] of Object.entries(value)) {
      checkWellFormed(key, `a key of ${path}`);
      checkWellFormed(inner, `${path}.${key}`);
    }
  }
}

/** Refuses an option that is set and not among the `known` ones of `what`, because it would have no effect. */
export function checkOptionNames(what: string, options: object, known: object): void {
  if (typeof options !== "object") {
    throw invalid(`the options of ${what} are a ${typeof options}; use an object`);
  }
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(known, name) && Reflect.get(options, name) !== undefined) {
      const similar = Object.keys(known).find((other) => other.toLowerCase().startsWith(name.replace(/_/g, "").toLowerCase()));
      throw invalid(`${what} has no option \`${name}\`; ${similar === undefined ? "remove it" : `did you mean \`${similar}\`?`}`);
    }
  }
}

/** Refuses a key that is set and is no field of the request, also in its nested messages. */
export function checkFieldNames(schema: DescMessage, fields: object): void {
  const names = [...schema.members.map((member) => member.localName), "$typeName", "$unknown"];
  checkOptionNames(schema.name, fields, Object.fromEntries(names.map((name) => [name, true])));

  for (const field of schema.fields) {
    const value: unknown = Reflect.get(fields, field.localName);
    if (field.fieldKind === "message" && typeof value === "object" && value !== null) {
      checkFieldNames(field.message, value);
    }
  }
}

/** Refuses a time that is negative or no number. */
export function checkMillis(name: string, ms: number | undefined): void {
  if (ms !== undefined && !(ms >= 0)) {
    throw invalid(`${name} is ${ms}; use a number of milliseconds from 0`);
  }
}

/** A time in whole milliseconds, if there is one. A short one does not become 0, which often has a meaning of its own. */
export function millis(name: string, duration: Millis | undefined): bigint | undefined {
  const ms = toMillis(name, duration);
  checkMillis(name, ms);
  if (ms !== undefined && ms >= 2 ** 64) {
    throw invalid(`${name} is ${ms}, which is too long; use a smaller number of milliseconds`);
  }
  return ms === undefined ? undefined : BigInt(ms > 0 ? Math.max(Math.round(ms), 1) : 0);
}

/** As `millis`, for a delay. A negative one has passed already. */
export function delayMillis(name: string, duration: Millis | undefined): bigint | undefined {
  const ms = toMillis(name, duration);
  return millis(name, ms && Math.max(ms, 0));
}

/** As `millis`, for a point in time. */
export function epochMillis(name: string, time: Time | undefined): bigint | undefined {
  return time === undefined || time === null ? undefined : millis(name, toEpochMillis(name, time));
}

/** Longer than anything waits, and few enough for the field. */
const DELAY_MS_MAX = 1e15;

/** A delay in whole milliseconds: 0 when its time has passed already, as in `due - Date.now()`. What is no number is no delay. */
export function delay(duration: Millis | undefined): bigint | undefined {
  const ms = isDuration(duration) && !hasFixedLength(duration) ? undefined : toMillis("delayMs", duration);
  const whole = Math.round(Math.min(Math.max(Number(ms), 0), DELAY_MS_MAX));
  return whole >= 0 ? BigInt(whole) : undefined;
}

/** Refuses a number that is negative or has a fraction. */
export function wholeNumber<N extends number | bigint>(name: string, value: N): N {
  if (!(value >= 0 && Number.isInteger(Number(value)))) {
    throw invalid(`${name} is ${value}, not a whole number from 0`);
  }
  return value;
}

/** The most messages or calls that the broker gives at once. */
const AT_ONCE_MAX = 65_536;

/** How many at once: a whole number. More than the broker gives, such as `Infinity`, is as many as it gives. */
export function atOnce(name: string, value: number): number;
export function atOnce(name: string, value: number | undefined): number | undefined;
export function atOnce(name: string, value: number | undefined): number | undefined {
  const most = value && Math.min(value, AT_ONCE_MAX);
  if (most !== undefined && !(most >= 0 && Number.isInteger(most))) {
    throw invalid(`${name} is ${value}, not a whole number from 0`);
  }
  return most;
}
