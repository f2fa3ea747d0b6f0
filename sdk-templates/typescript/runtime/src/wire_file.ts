// The descriptor of wire.proto, made from a short text: pages load the client, and the usual form takes twice as much of it compressed.
// `cargo xtask bless` writes the text; codegen/tests/support/short_descriptor.rs has its form.
//
// The descriptors are plain objects without their unset fields. `create` would need the schema of descriptor.proto, which adds 4 kB to a
// compressed bundle.

import { type MessageInitShape, createFileRegistry } from "@bufbuild/protobuf";
import type { GenFile } from "@bufbuild/protobuf/codegenv2";
import { protoCamelCase } from "@bufbuild/protobuf/reflect";
import type { DescriptorProtoSchema, FileDescriptorProto } from "@bufbuild/protobuf/wkt";

type Descriptor = MessageInitShape<typeof DescriptorProtoSchema>;

const FILE = "qwerq/v1/wire.proto";

/** The labels of a field. */
const OPTIONAL = 1;
const REPEATED = 3;

/** The descriptor of the message in one line. */
function message(line: string, mapEntry = false): Descriptor {
  const [name = "", ...fields] = line.split(" ");
  const oneofs: string[] = [];
  const nestedType: Descriptor[] = [];
  let number = 0;
  const field = fields.map((text) => {
    let [, jsonName = "", type = "", given, mark, word, of] = /(\w+)([A-R])(\d*)([*?%]?)\.?(\w*)\|?(\w*)/.exec(text) ?? [];
    const id = jsonName.replace(/[A-Z]/g, "_$&").toLowerCase();
    number = given ? Number(given) : number + 1;
    if (mark === "%") {
      // A map from text to text has a message for its entries.
      const entry = protoCamelCase(`_${id}_entry`);
      nestedType.push(message(`${entry} keyI valueI`, true));
      word = `${name}.${entry}`;
    }
    const oneof = mark === "?" ? `_${id}` : of;
    if (oneof && !oneofs.includes(oneof)) {
      oneofs.push(oneof);
    }
    return {
      name: id,
      jsonName,
      number,
      label: mark === "*" || mark === "%" ? REPEATED : OPTIONAL,
      type: type.charCodeAt(0) - 64,
      ...(word && { typeName: `.qwerq.v1.${word}` }),
      ...(oneof && { oneofIndex: oneofs.indexOf(oneof), proto3Optional: mark === "?" }),
    };
  });
  return { name, field, nestedType, enumType: [], extension: [], oneofDecl: oneofs.map((name) => ({ name })), options: { mapEntry } };
}

/** What `fileDesc` makes of the usual form. */
export function wireFile(text: string): GenFile {
  const messageType = text.split("\n").map((line) => message(line));
  const file: unknown = {
    $typeName: "google.protobuf.FileDescriptorProto",
    name: FILE,
    package: "qwerq.v1",
    syntax: "proto3",
    dependency: [],
    messageType,
    enumType: [],
    extension: [],
    service: [],
  };
  return createFileRegistry(file as FileDescriptorProto, () => undefined).getFile(FILE) as GenFile;
}
