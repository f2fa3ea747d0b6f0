// Message types with every kind of field, built at run time.

import {
  type DescMessage,
  type MessageInitShape,
  ScalarType,
  create,
  createFileRegistry,
} from "@bufbuild/protobuf";
import * as wkt from "@bufbuild/protobuf/wkt";

type FieldInit = Exclude<
  MessageInitShape<typeof wkt.FieldDescriptorProtoSchema>,
  wkt.FieldDescriptorProto
>;

const { ENUM, GROUP, MESSAGE, STRING } = wkt.FieldDescriptorProto_Type;
const { OPTIONAL, REPEATED } = wkt.FieldDescriptorProto_Label;

const IMPORTS = [
  wkt.file_google_protobuf_struct,
  wkt.file_google_protobuf_timestamp,
  wkt.file_google_protobuf_wrappers,
];

const SCALARS = Object.entries(ScalarType).flatMap(([name, type]): FieldInit[] =>
  typeof type === "number" ? [{ name: name.toLowerCase(), type: type as number }] : [],
);

const TYPES: FieldInit[] = [
  ...SCALARS,
  { name: "color", type: ENUM, typeName: ".Color" },
  { name: "child", type: MESSAGE, typeName: ".All" },
  { name: "time", type: MESSAGE, typeName: ".google.protobuf.Timestamp" },
  { name: "json", type: MESSAGE, typeName: ".google.protobuf.Struct" },
  { name: "wrapped", type: MESSAGE, typeName: ".google.protobuf.Int64Value" },
];

/**
 * Returns a message that has each type as a field (`bool`), in a list (`boolList`), as a map's
 * value (`boolMap`) and key (`boolKeys`), and in the oneof `choice` (`boolCase`).
 */
export function allFields(syntax: "proto2" | "proto3"): DescMessage {
  const fields: FieldInit[] =
    syntax === "proto2" ? [{ name: "all", type: GROUP, typeName: ".All" }] : [];
  const entries: MessageInitShape<typeof wkt.DescriptorProtoSchema>[] = [];
  const addMap = (name: string, key: FieldInit, value: FieldInit): void => {
    const field = [
      { ...key, name: "key", number: 1 },
      { ...value, name: "value", number: 2 },
    ];
    entries.push({ name: `${name}Entry`, field, options: { mapEntry: true } });
    fields.push({ name, label: REPEATED, type: MESSAGE, typeName: `.All.${name}Entry` });
  };

  for (const type of TYPES) {
    fields.push(
      type,
      { ...type, name: `${type.name}_list`, label: REPEATED },
      { ...type, name: `${type.name}_case`, oneofIndex: 0 },
    );
    addMap(`${type.name}_map`, { type: STRING }, type);
    if (/int|fixed|bool/.test(type.name ?? "")) {
      addMap(`${type.name}_keys`, type, { type: STRING });
    }
  }

  // The numbers descend, and their tags take from one to five bytes.
  const field = fields.map((field, index) => ({
    label: OPTIONAL,
    ...field,
    number: (fields.length - index) ** 4 * 5,
  }));
  const file = create(wkt.FileDescriptorProtoSchema, {
    name: "all.proto",
    syntax,
    dependency: IMPORTS.map(({ proto }) => proto.name),
    messageType: [{ name: "All", field, nestedType: entries, oneofDecl: [{ name: "choice" }] }],
    enumType: [{ name: "Color", value: ["NONE", "RED"].map((name, number) => ({ name, number })) }],
  });
  const registry = createFileRegistry(file, (name) =>
    IMPORTS.find(({ proto }) => proto.name === name),
  );
  return registry.getMessage("All") as DescMessage;
}
