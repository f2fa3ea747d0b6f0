// Refuses a version of protobuf-es that changes the messages that it decodes. A copied client has no
// package.json that could require a version, and protobuf-es does not export its own.

import { fromBinary } from "@bufbuild/protobuf";
import { StructSchema } from "@bufbuild/protobuf/wkt";

import { invalid } from "./errors.js";

/** The Struct `{ "__proto__": "\ufeff" }`. Older versions drop the key, and the leading U+FEFF. */
const PROBE = "\n\x12\n\t__proto__\x12\x05\x1a\x03\xef\xbb\xbf";

let isChecked = false;

/** Throws if the installed protobuf-es is too old. */
export function checkProtobufVersion(): void {
  if (isChecked) {
    return;
  }
  const bytes = Uint8Array.from(PROBE, (letter) => letter.charCodeAt(0));
  const [value] = Object.values(fromBinary(StructSchema, bytes).fields);
  if (value?.kind.value !== "\ufeff") {
    throw invalid(
      "this version of @bufbuild/protobuf changes some values when it decodes them; install 2.17 or a later 2.x",
    );
  }
  isChecked = true;
}
