// The times and durations that a program can pass. Temporal's classes are described by their shape,
// so that a project needs neither its types nor a runtime that has it, and a polyfill works too.

import { invalid } from "./errors.js";
import { classOf } from "./value_error.js";

/** A `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export interface TemporalInstant {
  readonly epochMilliseconds: number;
  readonly epochNanoseconds: bigint;
}

/** A `Temporal.Duration`. A day is 24 hours. Weeks, months and years are refused. */
export interface TemporalDuration {
  readonly years: number;
  readonly months: number;
  readonly weeks: number;
  total(unit: "milliseconds"): number;
  round(options: { largestUnit: "seconds" }): {
    readonly seconds: number;
    readonly milliseconds: number;
    readonly microseconds: number;
    readonly nanoseconds: number;
  };
}

/** A point in time. */
export type Time = Date | TemporalInstant;

/** A number of milliseconds, or a `Temporal.Duration`. */
export type Millis = number | TemporalDuration;

/** The reason for refusing a duration that fails {@link hasFixedLength}. */
export const NO_FIXED_LENGTH = "has weeks, months or years; use days or a smaller unit";

/** Whether a value is an instance of any of Temporal's classes. */
export function isTemporal(value: unknown): boolean {
  return typeof value === "object" && classOf(value).startsWith("Temporal.");
}

/** Whether a value is one of Temporal's exact times. */
export function isInstant(value: unknown): value is TemporalInstant {
  return isTemporal(value) && "epochNanoseconds" in (value as object);
}

/** Whether a value is a `Temporal.Duration`. */
export function isDuration(value: unknown): value is TemporalDuration {
  return typeof value === "object" && classOf(value) === "Temporal.Duration";
}

/** Whether a duration's length is independent of the date on which it starts. */
export function hasFixedLength({ years, months, weeks }: TemporalDuration): boolean {
  return years === 0 && months === 0 && weeks === 0;
}

/** Converts a `Temporal.Duration` to milliseconds, and returns other values unchanged. Errors quote `name`. */
export function toMillis<T>(name: string, value: T | TemporalDuration): T | number {
  if (!isDuration(value)) {
    return value;
  }
  if (!hasFixedLength(value)) {
    throw invalid(`${name} ${NO_FIXED_LENGTH}`);
  }
  return value.total("milliseconds");
}

/** Converts a time to milliseconds since 1970. Errors quote `name`. */
export function toEpochMillis(name: string, time: Time): number {
  if (isInstant(time)) {
    return time.epochMilliseconds;
  }
  if (typeof time.getTime !== "function") {
    throw invalid(`${name} is a ${classOf(time)}; use a Date or a Temporal.Instant`);
  }
  return time.getTime();
}
