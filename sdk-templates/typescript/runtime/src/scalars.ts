// Checks and writes scalar values. A value of another type is converted if nothing is lost, such
// as the decimal string that a database driver returns for a 64-bit column.

import { ScalarType } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";

import { isInstant, isTemporal } from "./time.js";
import { ValueError, classOf, mismatch } from "./value_error.js";
import type { Writer } from "./writer.js";

/** Writes a value without its tag, and returns whether it differs from its type's zero value. */
export type WriteScalar = (writer: Writer, value: unknown) => boolean;

/** Returns the wire type and the write function for a scalar type. */
export function scalarCodec(type: ScalarType): [WireType, WriteScalar] {
  switch (type) {
    case ScalarType.STRING:
      return [WireType.LengthDelimited, writeString];
    case ScalarType.BYTES:
      return [WireType.LengthDelimited, writeBytes];
    case ScalarType.BOOL:
      return [WireType.Varint, numeric(toBit, (out, n) => out.varint(n))];
    case ScalarType.DOUBLE:
      return [WireType.Bit64, numeric(toNumber, (out, n) => out.double(n))];
    case ScalarType.FLOAT:
      return [WireType.Bit32, numeric(toFloat, (out, n) => out.float(n))];
    case ScalarType.INT32:
      return [
        WireType.Varint,
        numeric(toInt32, (out, n) => (n < 0 ? out.varint64(BigInt(n)) : out.varint(n))),
      ];
    case ScalarType.UINT32:
      return [WireType.Varint, numeric(toUint32, (out, n) => out.varint(n))];
    case ScalarType.SINT32:
      return [
        WireType.Varint,
        numeric(toInt32, (out, n) => out.varint(((n << 1) ^ (n >> 31)) >>> 0)),
      ];
    case ScalarType.FIXED32:
      return [WireType.Bit32, numeric(toUint32, (out, n) => out.fixed32(n))];
    case ScalarType.SFIXED32:
      return [WireType.Bit32, numeric(toInt32, (out, n) => out.fixed32(n))];
    case ScalarType.INT64:
      return [WireType.Varint, numeric(toInt64, (out, n) => out.varint64(n))];
    case ScalarType.UINT64:
      return [WireType.Varint, numeric(toUint64, (out, n) => out.varint64(n))];
    case ScalarType.SINT64:
      return [WireType.Varint, numeric(toInt64, (out, n) => out.varint64((n << 1n) ^ (n >> 63n)))];
    case ScalarType.FIXED64:
      return [WireType.Bit64, numeric(toUint64, (out, n) => out.fixed64(n))];
    case ScalarType.SFIXED64:
      return [WireType.Bit64, numeric(toInt64, (out, n) => out.fixed64(n))];
  }
}

function numeric<N extends number | bigint>(
  convert: (value: unknown) => N,
  write: (writer: Writer, value: N) => void,
): WriteScalar {
  return (writer, value) => {
    const number = convert(value);
    write(writer, number);
    // A floating-point -0 is not the zero value.
    return typeof number === "bigint" ? number !== 0n : !Object.is(number, 0);
  };
}

function writeString(writer: Writer, value: unknown): boolean {
  const text = typeof value === "string" ? value : toText(value);
  const isAscii = writer.text(text) === text.length;
  if (!isAscii && /\p{Cs}/u.test(text)) {
    throw new ValueError(
      "the text has half of a surrogate pair, which UTF-8 cannot hold; cut text between characters, or call toWellFormed()",
    );
  }
  return text !== "";
}

function writeBytes(writer: Writer, value: unknown): boolean {
  const bytes = value instanceof Uint8Array ? value : toBytes(value);
  writer.varint(bytes.length);
  writer.raw(bytes);
  return bytes.length > 0;
}

/** Accepts values that have a text form of their own, such as a number, a URL or an ObjectId. */
function toText(value: unknown): string {
  checkDigits(value);
  if (Number.isFinite(value) || typeof value === "bigint" || typeof value === "boolean") {
    return String(value);
  }

  // The text of a Date depends on the time zone, and lacks the milliseconds.
  if (isConvertible(value) && classOf(value) !== "Date") {
    const text = String(value);
    // A Buffer decodes itself as UTF-8, while other typed arrays list their elements.
    const isFaithful = ArrayBuffer.isView(value)
      ? "readUInt8" in value && !text.includes("\ufffd")
      : !text.startsWith("[object ");
    if (isFaithful) {
      return text;
    }
  }
  throw mismatch("a string", value);
}

/** Refuses a number whose digits may already have been rounded, as those of a 19-digit ID are. */
function checkDigits(value: unknown): void {
  const number = classOf(value) === "Number" ? Number(value) : value;
  if (Number.isInteger(number) && !Number.isSafeInteger(number)) {
    throw new ValueError(
      "the number is not a safe integer, so it may have lost digits; use a string or a bigint",
    );
  }
}

function isConvertible(value: unknown): value is object {
  return (
    typeof value === "object" && typeof value?.toString === "function" && !Array.isArray(value)
  );
}

function toBytes(value: unknown): Uint8Array {
  if (ArrayBuffer.isView(value) && (value as Uint8Array).BYTES_PER_ELEMENT === 1) {
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  if (classOf(value) === "ArrayBuffer") {
    return new Uint8Array(value as ArrayBuffer);
  }
  if (Array.isArray(value) && value.every((n) => Number.isInteger(n) && n >= 0 && n <= 0xff)) {
    return Uint8Array.from(value);
  }
  throw mismatch("a Uint8Array", value);
}

/** Accepts the values whose truthiness matches their meaning. That excludes `"false"`. */
function toBit(value: unknown): number {
  if (value === false || value === 0 || value === 0n) {
    return 0;
  }
  if (value === true || value === 1 || value === 1n || value === "true" || value === "1") {
    return 1;
  }
  throw mismatch("a boolean", value);
}

/** Returns the digits of a string, a bigint, or an object such as a Decimal or a Long. */
function toNumeral(value: unknown): string {
  if (isInstant(value)) {
    return String(value.epochMilliseconds);
  }
  if (
    typeof value === "string" ||
    typeof value === "bigint" ||
    (isConvertible(value) && !ArrayBuffer.isView(value) && !isTemporal(value))
  ) {
    const text = String(value.valueOf()).trim();
    if (text !== "" && Number.isFinite(Number(text))) {
      return text;
    }
  }
  throw mismatch("a number", value);
}

function toNumber(value: unknown): number {
  if (typeof value === "number") {
    return value;
  }
  if (value === "NaN" || value === "Infinity" || value === "-Infinity") {
    return Number(value);
  }

  const text = toNumeral(value);
  if (/^-?\d+$/.test(text) && BigInt(text) !== BigInt(Number(text))) {
    throw new ValueError("the integer has more digits than the field can hold");
  }
  return Number(text);
}

function toFloat(value: unknown): number {
  const number = toNumber(value);
  if (Number.isFinite(number) && !Number.isFinite(Math.fround(number))) {
    throw new ValueError("the number is too large for a 32-bit float");
  }
  return number;
}

/** Refuses a fraction in text even if it is too small for a number to hold. */
function toSmallInteger(value: unknown): number {
  const hasFraction = typeof value !== "number" && /\.0*[1-9]\d*$/.test(toNumeral(value));
  return hasFraction ? NaN : toNumber(value);
}

function toInt32(value: unknown): number {
  const number = toSmallInteger(value);
  if ((number | 0) !== number) {
    throw new ValueError("the number is not a signed 32-bit integer");
  }
  return number | 0;
}

function toUint32(value: unknown): number {
  const number = toSmallInteger(value);
  if (number >>> 0 !== number) {
    throw new ValueError("the number is not an unsigned 32-bit integer");
  }
  return number >>> 0;
}

function toBigInt(value: unknown): bigint {
  if (typeof value === "bigint") {
    return value;
  }
  if (typeof value === "number") {
    if (!Number.isSafeInteger(value)) {
      throw new ValueError("the number is not a safe integer; round it, or use a bigint");
    }
    return BigInt(value);
  }

  checkDigits(value);
  try {
    return BigInt(toNumeral(value));
  } catch {
    throw mismatch("an integer", value);
  }
}

function toInt64(value: unknown): bigint {
  const number = toBigInt(value);
  if (BigInt.asIntN(64, number) !== number) {
    throw new ValueError("the number is not a signed 64-bit integer");
  }
  return number;
}

function toUint64(value: unknown): bigint {
  const number = toBigInt(value);
  if (BigInt.asUintN(64, number) !== number) {
    throw new ValueError("the number is not an unsigned 64-bit integer");
  }
  return number;
}
