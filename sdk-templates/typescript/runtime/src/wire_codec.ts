// Encodes and decodes the protocol's own messages. They have no enums, groups or packed lists, so
// they do not need the reflection of protobuf-es, which would add over 3 kB to a compressed bundle.

import {
  type DescField,
  type DescMessage,
  type Message,
  type MessageShape,
  ScalarType,
  create,
  isFieldSet,
} from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

import { ProtocolError } from "./errors.js";

type Fields = Message & Record<string, unknown>;

/** The names of the reader and writer methods for the scalar types that the protocol uses. */
type Method = "bool" | "bytes" | "string" | "uint32" | "uint64";

/** The tags of a map entry's key and value, which are both strings. */
const KEY_TAG = 0x0a;
const VALUE_TAG = 0x12;

/** Encodes a protocol message, exactly like `toBinary`. */
export function toWireBytes(schema: DescMessage, message: Message): Uint8Array {
  const writer = new BinaryWriter();
  const fields = schema.fields.filter((field) => isFieldSet(message, field));
  for (const field of fields.sort((a, b) => a.number - b.number)) {
    try {
      writeField(writer, field, (message as Fields)[(field.oneof ?? field).localName]);
    } catch (cause) {
      throw new Error(`cannot encode ${field} to binary: ${(cause as Error).message}`, { cause });
    }
  }
  message.$unknown?.forEach(({ no, wireType, data }) => writer.tag(no, wireType).raw(data));
  return writer.finish();
}

function writeField(writer: BinaryWriter, field: DescField, property: unknown): void {
  const value = field.oneof === undefined ? property : (property as { value: unknown }).value;
  const delimited = (): BinaryWriter => writer.tag(field.number, WireType.LengthDelimited);
  if (field.fieldKind === "map") {
    for (const [key, text] of Object.entries(value as Record<string, string>)) {
      delimited().fork().uint32(KEY_TAG).string(key).uint32(VALUE_TAG).string(text).join();
    }
    return;
  }

  for (const item of (field.fieldKind === "list" ? value : [value]) as never[]) {
    if (field.message !== undefined) {
      delimited().bytes(toWireBytes(field.message, item));
    } else if (field.scalar === ScalarType.STRING || field.scalar === ScalarType.BYTES) {
      delimited()[methodOf(field)](item);
    } else {
      writer.tag(field.number, WireType.Varint)[methodOf(field)](item);
    }
  }
}

/** Decodes a protocol message like `fromBinary`. Throws if the bytes are malformed. */
export function fromWireBytes<D extends DescMessage>(
  schema: D,
  bytes: Uint8Array,
): MessageShape<D> {
  const message = create<DescMessage>(schema) as Fields;
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [no, wireType] = reader.tag();
    const field = schema.fields.find(({ number }) => number === no);
    if (field === undefined) {
      (message.$unknown ??= []).push({ no, wireType, data: reader.skip(wireType, no) });
    } else {
      readField(reader, field, message);
    }
  }
  return message as Message as MessageShape<D>;
}

function readField(reader: BinaryReader, field: DescField, message: Fields): void {
  const { localName, oneof } = field;
  if (field.fieldKind === "map") {
    const entry = new BinaryReader(reader.bytes());
    const texts: Record<number, string> = {};
    while (entry.pos < entry.len) {
      texts[entry.uint32()] = entry.string();
    }
    (message[localName] as Record<string, string>)[texts[KEY_TAG] ?? ""] = texts[VALUE_TAG] ?? "";
    return;
  }

  const value = field.message
    ? fromWireBytes(field.message, reader.bytes())
    : reader[methodOf(field)]();
  if (field.fieldKind === "list") {
    (message[localName] as unknown[]).push(value);
  } else if (oneof === undefined) {
    message[localName] = value;
  } else {
    message[oneof.localName] = { case: localName, value };
  }
}

function methodOf({ scalar }: DescField): Method {
  return ScalarType[scalar as ScalarType].toLowerCase() as Method;
}

/** Runs a decoder that needs no descriptors. Throws `ProtocolError` if the payload is malformed. */
export function readPayload<T>(payload: Uint8Array, read: (reader: BinaryReader) => T): T {
  try {
    return read(new BinaryReader(payload));
  } catch (cause) {
    throw new ProtocolError("malformed-message", "the payload is malformed", { cause });
  }
}

/** Whether a nested message has another field. It shares the reader, since a new one is slow. */
export function hasField(reader: BinaryReader, end: number): boolean {
  if (reader.pos > end) {
    throw new RangeError("a field is longer than its message");
  }
  return reader.pos < end;
}
