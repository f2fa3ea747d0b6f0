// Converts JavaScript's own values to the fields of protobuf's well-known types: a Date to a
// Timestamp, JSON to a Struct, and a scalar to its wrapper. Each call converts one level.

import { type DescField, type DescMessage, isMessage } from "@bufbuild/protobuf";
import { isWrapperDesc } from "@bufbuild/protobuf/wkt";

import {
  NO_FIXED_LENGTH,
  type TemporalDuration,
  type TemporalInstant,
  hasFixedLength,
  isDuration,
  isInstant,
} from "./time.js";
import { ValueError, classOf, mismatch } from "./value_error.js";

/** The start of the year 1 and the end of the year 9999, in seconds since 1970. */
const TIMESTAMP_SECONDS_MIN = -62_135_596_800;
const TIMESTAMP_SECONDS_MAX = 253_402_300_799;

/** 10,000 years. */
const DURATION_SECONDS_MAX = 315_576_000_000;

const NANOS_MAX = 999_999_999;

/** Returns the message fields for a native value, and any other value as it is. */
export type Convert = (value: unknown) => unknown;

/** Returns the conversion for a message type, either in `field` or as the outermost message. */
export function conversionTo(schema: DescMessage, field?: DescField): Convert | undefined {
  switch (schema.typeName) {
    case "google.protobuf.Timestamp":
      return toTimestamp;
    case "google.protobuf.Duration":
      return (value) => checkDuration(isDuration(value) ? fromDuration(value) : value);
    case "google.protobuf.Struct": {
      // protobuf-es represents a Struct as JSON in all fields except that of a Value.
      const isJson = field !== undefined && field.parent.typeName !== "google.protobuf.Value";
      return (value) =>
        isMessage(value, schema) || (!isJson && isStructInit(value))
          ? value
          : toStruct(applyToJson(value));
    }
    case "google.protobuf.Value":
      return (value) => (isValueInit(value) ? value : toValue(value));
    case "google.protobuf.ListValue":
      return (value) => (Array.isArray(value) ? toList(value) : value);
    default: {
      const isUnwrapped = field?.fieldKind === "message" && field.oneof === undefined;
      return isUnwrapped && isWrapperDesc(schema)
        ? (value) => (isMessage(value, schema) ? value : { value })
        : undefined;
    }
  }
}

function toTimestamp(value: unknown): unknown {
  if (classOf(value) === "Date") {
    return fromDate(value as Date);
  }
  return checkTimestamp(isInstant(value) ? fromInstant(value) : value);
}

function fromInstant({ epochMilliseconds, epochNanoseconds }: TemporalInstant): object {
  const seconds = Math.floor(epochMilliseconds / 1000);
  return { seconds, nanos: Number(epochNanoseconds - BigInt(seconds) * BigInt(1e9)) };
}

function fromDuration(duration: TemporalDuration): object {
  if (!hasFixedLength(duration)) {
    throw new ValueError(`the duration ${NO_FIXED_LENGTH}`);
  }
  const parts = duration.round({ largestUnit: "seconds" });
  const nanos = parts.milliseconds * 1e6 + parts.microseconds * 1e3 + parts.nanoseconds;
  return { seconds: parts.seconds, nanos };
}

function fromDate(date: Date): object {
  const year = date.getUTCFullYear();
  if (!(year >= 1 && year <= 9999)) {
    throw new ValueError("the Date is invalid, or outside the years 1 to 9999");
  }
  return { seconds: Math.floor(date.getTime() / 1000), nanos: date.getUTCMilliseconds() * 1e6 };
}

function checkTimestamp(value: unknown): unknown {
  const [seconds, nanos] = partsOfTime(value, "a Date or a Temporal.Instant");
  if (seconds < TIMESTAMP_SECONDS_MIN || seconds > TIMESTAMP_SECONDS_MAX) {
    throw new ValueError("the time is outside the years 1 to 9999; for milliseconds, pass a Date");
  }
  if (nanos < 0 || nanos > NANOS_MAX) {
    throw new ValueError(`nanos must be from 0 to ${NANOS_MAX}`);
  }
  return value;
}

function checkDuration(value: unknown): unknown {
  const [seconds, nanos] = partsOfTime(value, "a Temporal.Duration");
  if (Math.abs(seconds) > DURATION_SECONDS_MAX) {
    throw new ValueError("the duration is longer than 10,000 years");
  }
  if (Math.abs(nanos) > NANOS_MAX || seconds * nanos < 0) {
    throw new ValueError("nanos must be less than a second, and have the sign of seconds");
  }
  return value;
}

/**
 * Returns the seconds and nanos of a time. A part that is no number is NaN, which the encoder reports
 * later. Refuses the objects of date libraries, which would otherwise arrive as 1970 or as zero.
 */
function partsOfTime(value: unknown, native: string): [seconds: number, nanos: number] {
  if (typeof value !== "object" || value === null) {
    return [0, 0];
  }
  if (!("nanos" in value)) {
    if (!hasVisibleData(value) || Object.keys(value).some((key) => key !== "seconds")) {
      throw mismatch(`{ seconds, nanos }, or ${native}`, value);
    }
  }
  const { seconds, nanos } = value as { seconds?: unknown; nanos?: unknown };
  return [Number(seconds ?? 0), Number(nanos ?? 0)];
}

/** Whether `Object.keys` finds an object's data, which it does not for a Map or private fields. */
function hasVisibleData(value: unknown): boolean {
  if (classOf(value) !== "Object") {
    return false;
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return isPlain || Object.keys(value as object).length > 0;
}

/** Marks nested JSON, so that an object with a key `kind` is not mistaken for a Value message. */
class Json {
  readonly value: unknown;

  constructor(value: unknown) {
    this.value = value;
  }
}

function isValueInit(value: unknown): boolean {
  const kind = (value as { kind?: unknown } | undefined)?.kind;
  return typeof kind === "object" && kind !== null && "case" in kind;
}

function isStructInit(value: unknown): boolean {
  const fields = (value as { fields?: object } | undefined)?.fields;
  return classOf(fields) === "Object" && Object.values(fields as object).every(isValueInit);
}

function toStruct(value: unknown): object {
  if (!hasVisibleData(value)) {
    throw mismatch("a JSON object", value);
  }

  const fields = new Map<string, Json>();
  for (const [key, member] of Object.entries(value as object)) {
    if (member !== undefined) {
      fields.set(key, new Json(member));
    }
  }
  return { $typeName: "google.protobuf.Struct", fields };
}

function toList(values: readonly unknown[]): object {
  return { values: Array.from(values, (value) => new Json(value)) };
}

function toValue(given: unknown): object {
  const value = applyToJson(given instanceof Json ? given.value : given);
  if (value === null || value === undefined) {
    return { kind: { case: "nullValue", value: 0 } };
  }
  if (Array.isArray(value)) {
    return { kind: { case: "listValue", value } };
  }

  switch (typeof value) {
    case "string":
      return { kind: { case: "stringValue", value } };
    case "boolean":
      return { kind: { case: "boolValue", value } };
    case "number":
      return { kind: { case: "numberValue", value } };
    case "bigint":
      // A JSON consumer reads the number's shortest text, which can differ even if it is exact.
      if (String(Number(value)) !== String(value) || BigInt(Number(value)) !== value) {
        throw new ValueError("the integer would lose digits as a JSON number; send it as a string");
      }
      return { kind: { case: "numberValue", value } };
    default:
      return { kind: { case: "structValue", value: toStruct(value) } };
  }
}

/** Calls `toJSON` as JSON.stringify does, which turns a Date into its ISO 8601 string. */
function applyToJson(value: unknown): unknown {
  const convertible = value as { toJSON?: () => unknown } | undefined;
  if (typeof convertible?.toJSON !== "function" || ArrayBuffer.isView(value)) {
    return value;
  }
  // An invalid Date returns null. It is kept, so that the caller refuses it.
  return convertible.toJSON() ?? value;
}
