// Describes a contract's types to the broker. A broker that does not know the contract's
// fingerprint needs them to notice that this program would misread a message.

import type { DescEnum, DescField, DescMessage } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

import type { Fingerprint } from "./request.js";

/** A broker ignores larger descriptors. */
const BYTES_MAX = 64 * 1024;

/** Values of `FieldDescriptorProto.Type` and `Label`. */
const TYPE_GROUP = 10;
const LABEL_REQUIRED = 2;

/** `FeatureSet.FieldPresence.LEGACY_REQUIRED` */
const LEGACY_REQUIRED = 3;

/** Returns the fingerprint with the descriptors of its types, which are encoded on first use. */
export function described(
  fingerprint: Uint8Array,
  message: DescMessage,
  reply?: DescMessage,
  hasSecrets = false,
): Fingerprint {
  if (fingerprint.length === 0) {
    return fingerprint;
  }
  let encoded: Uint8Array | undefined;
  const get = (): Uint8Array => (encoded ??= describe(message, reply, hasSecrets));
  return Object.defineProperty(fingerprint, "descriptors", { get });
}

/** Encodes a `qwerq.v1.Descriptors`. It is empty if it would be too large. */
function describe(
  message: DescMessage,
  reply: DescMessage | undefined,
  hasSecrets: boolean,
): Uint8Array {
  const writer = new BinaryWriter();
  const reached = new Map<string, DescMessage | DescEnum>([[message.typeName, message]]);
  if (reply !== undefined) {
    reached.set(reply.typeName, reply);
    writeText(writer, 3, reply.typeName);
  }

  for (const type of reached.values()) {
    writer.tag(type.kind === "message" ? 1 : 2, WireType.LengthDelimited).fork();
    writeText(writer, 1, type.typeName);
    if (type.kind === "enum") {
      for (const { name, number } of type.values) {
        beginField(writer, name, number >>> 0).join();
      }
      writer.join();
      continue;
    }

    type.fields.forEach((field) => writeField(writer, field));
    writer.join();
    for (const field of type.fields) {
      const target = field.message ?? field.enum;
      if (target !== undefined) {
        reached.set(target.typeName, target);
      }
      if (field.fieldKind === "map") {
        writeMapEntry(writer, field);
      }
    }
  }

  if (hasSecrets) {
    writer.tag(4, WireType.Varint).bool(true);
  }
  const bytes = writer.finish();
  return bytes.length <= BYTES_MAX ? bytes : new Uint8Array(0);
}

function writeField(writer: BinaryWriter, field: DescField): void {
  const { type, label } = field.proto;
  // The descriptors of wire_file.ts leave out their unset fields.
  const { typeName = "", defaultValue = "" }: Partial<DescField["proto"]> = field.proto;
  const isGroup = "delimitedEncoding" in field && field.delimitedEncoding;
  const isRequired = Number(field.presence) === LEGACY_REQUIRED;
  const target = field.fieldKind === "map" ? undefined : (field.message ?? field.enum);

  beginField(writer, field.name, field.number);
  writeType(writer, isGroup ? TYPE_GROUP : type, isRequired ? LABEL_REQUIRED : label);
  writeText(writer, 5, target?.typeName ?? typeName.slice(1));
  writeText(writer, 6, field.oneof?.name ?? "");
  writeText(writer, 7, defaultValue);
  writer.join();
}

/** protobuf-es has no `DescMessage` for the entries of a map, so this reads their descriptor. */
function writeMapEntry(writer: BinaryWriter, map: DescField): void {
  const entryName = map.proto.typeName.slice(1);
  const entry = map.parent.proto.nestedType.find(({ name }) => entryName.endsWith(`.${name}`));

  writer.tag(1, WireType.LengthDelimited).fork();
  writeText(writer, 1, entryName);
  for (const { name, number, type, label } of entry?.field ?? []) {
    beginField(writer, name, number);
    writeType(writer, type, label);
    writeText(writer, 5, number === 1 ? "" : ((map.message ?? map.enum)?.typeName ?? ""));
    writer.join();
  }
  writer.tag(3, WireType.Varint).bool(true).join();
}

function beginField(writer: BinaryWriter, name: string, number: number): BinaryWriter {
  writer.tag(2, WireType.LengthDelimited).fork();
  writeText(writer, 1, name);
  return writer.tag(2, WireType.Varint).uint32(number);
}

function writeType(writer: BinaryWriter, kind: number, label: number): void {
  writer.tag(3, WireType.Varint).uint32(kind).tag(4, WireType.Varint).uint32(label);
}

function writeText(writer: BinaryWriter, number: number, text: string): void {
  if (text !== "") {
    writer.tag(number, WireType.LengthDelimited).string(text);
  }
}
