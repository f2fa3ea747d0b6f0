// What a consumer reads of a message. The other fields are cut out before a payload is decoded: a later version of the contract may have given
// them another type, and then the decoder would take the fields behind them for something else.

import { type DescField, type DescMessage, type MessageShape, type UnknownField, fromBinary, isMessage } from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

import { isTemporal } from "./time.js";
import { classOf } from "./value_error.js";

/** By field number what is read below it; undefined: everything. */
export type Parts = Map<number, Parts | undefined>;

/** What the paths lead to. Undefined: everything, also when one of them leads to no field. */
export function partsOf(schema: DescMessage, paths: readonly string[] | undefined): Parts | undefined {
  const parts: Parts = new Map();
  const areKnown = paths?.every((path) => add(parts, schema, path.split("."))) ?? false;
  return areKnown ? parts : undefined;
}

function add(parts: Parts, schema: DescMessage, steps: readonly string[]): boolean {
  const [first, ...below] = steps;
  const fields = schema.fields.filter((field) => [field.name, field.localName, field.jsonName, field.oneof?.name].includes(first));
  return fields.length > 0 && fields.every((field) => addField(parts, field, below));
}

function addField(parts: Parts, field: DescField, below: readonly string[]): boolean {
  const known = parts.get(field.number);
  const target = field.message;
  if (below.length > 0 && target === undefined) {
    return false;
  }
  // A group has no length before it, and is kept as it is.
  const isGroup = "delimitedEncoding" in field && field.delimitedEncoding === true;
  if (below.length === 0 || target === undefined || isGroup || (parts.has(field.number) && known === undefined)) {
    parts.set(field.number, undefined);
    return true;
  }
  const inside: Parts = known ?? new Map();
  parts.set(field.number, inside);
  if (field.fieldKind !== "map") {
    return add(inside, target, below);
  }
  // An entry has its key as field 1 and its value as field 2.
  const value: Parts = inside.get(2) ?? new Map();
  inside.set(1, undefined).set(2, value);
  return add(value, target, below);
}

/** The numbers of the fields that were cut out, for each level of the message. */
type Dropped = Map<Parts, Set<number>>;

type Fields = Record<string, unknown>;

/** The key under which a subset lists the fields that it lacks. */
export const UNREAD = "$unread";

/** The number of an unknown field that repeats the list for protobuf-es, whose `clone` and `toBinary` ignore other keys. Protobuf reserves it. */
export const UNREAD_NUMBER = 19_999;

/** Decodes the fields that are read, and marks each message that has lost others. The marks survive a spread, `structuredClone` and `clone`. */
export function decodeSubset<D extends DescMessage>(schema: D, payload: Uint8Array, parts: Parts): MessageShape<D> {
  const dropped: Dropped = new Map();
  const message = fromBinary(schema, cut(payload, parts, dropped));
  markUnread(schema, message, parts, dropped);
  return message;
}

/** Returns a field that was cut out of a marked message, and that the program has not set since. */
export function missingFromSubset(schema: DescMessage, message: Readonly<Fields>): string | undefined {
  const isSameType = message["$typeName"] === schema.typeName;
  return unreadOf(message)
    .filter((name) => isSameType || schema.members.some(({ localName }) => localName === name))
    .find((name) => isUnset(message, name));
}

function unreadOf(message: Readonly<Fields>): string[] {
  if (Array.isArray(message[UNREAD])) {
    return message[UNREAD];
  }
  const unknown: UnknownField[] = Array.isArray(message["$unknown"]) ? message["$unknown"] : [];
  const mark = unknown.find(({ no }) => no === UNREAD_NUMBER);
  return mark === undefined ? [] : new BinaryReader(mark.data).string().split(",");
}

/** Returns the unknown fields that mark a subset without the fields `names`. */
function unknownMark(names: readonly string[]): UnknownField[] {
  return [{ no: UNREAD_NUMBER, wireType: WireType.LengthDelimited, data: new BinaryWriter().string(names.join(",")).finish() }];
}

function isUnset(message: Readonly<Fields>, name: string): boolean {
  const value = Object.hasOwn(message, name) ? message[name] : undefined;
  if (typeof value === "object" && value !== null) {
    return classOf(value) !== "Date" && !isTemporal(value) && Object.values(value).every((member) => member === undefined);
  }
  // A 64-bit field with `jstype = JS_STRING` defaults to "0".
  return !value || value === "0";
}

function markUnread(schema: DescMessage, value: unknown, parts: Parts, dropped: Dropped): void {
  if (!isMessage(value, schema)) {
    return;
  }
  const message: Fields = value;
  const numbers = dropped.get(parts);
  if (numbers !== undefined) {
    const names = Array.from(numbers, (number) => {
      const field = schema.fields.find((field) => field.number === number);
      return (field?.oneof ?? field)?.localName ?? String(number);
    });
    // JSON.stringify leaves the mark out.
    Object.defineProperty(names, "toJSON", { value: () => undefined });
    message[UNREAD] = names;
    Object.defineProperty(message, "$unknown", { value: unknownMark(names), writable: true, configurable: true });
  }

  for (const field of schema.fields) {
    const inside = field.fieldKind === "map" ? parts.get(field.number)?.get(2) : parts.get(field.number);
    if (inside !== undefined && field.message !== undefined) {
      for (const nested of valuesOf(message, field)) {
        markUnread(field.message, nested, inside, dropped);
      }
    }
  }
}

/** Returns the values of a message-typed field, whether it is singular, a list or a map. */
function valuesOf(message: Fields, { fieldKind, localName, oneof }: DescField): unknown[] {
  if (oneof !== undefined) {
    const selected = message[oneof.localName] as Fields;
    return selected["case"] === localName ? [selected["value"]] : [];
  }
  return fieldKind === "message" ? [message[localName]] : Object.values(message[localName] as object);
}

/** The payload without what is not read. */
function cut(payload: Uint8Array, parts: Parts, dropped: Dropped): Uint8Array {
  const [reader, writer] = [new BinaryReader(payload), new BinaryWriter()];
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, wireType] = reader.tag();
    const below = parts.get(number);
    if (below !== undefined && wireType === WireType.LengthDelimited) {
      writer.tag(number, wireType).bytes(cut(reader.bytes(), below, dropped));
      continue;
    }
    reader.skip(wireType, number);
    if (parts.has(number)) {
      writer.raw(payload.subarray(start, reader.pos));
    } else {
      dropped.set(parts, (dropped.get(parts) ?? new Set<number>()).add(number));
    }
  }
  return writer.finish();
}
