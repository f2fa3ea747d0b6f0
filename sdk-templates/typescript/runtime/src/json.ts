// Converts between plain JSON and a `google.protobuf.Value`. A Struct field needs no conversion.
//
// `index` does not export this module, so its names cannot collide with a program's own.

import { type JsonValue, fromBinary, isMessage, toJson } from "@bufbuild/protobuf";
import { type ListValue, ListValueSchema, type Value, ValueSchema } from "@bufbuild/protobuf/wkt";

import { encoder } from "./message_encoder.js";
import type { JsonInput } from "./message_input.js";

const encodeList = encoder(ListValueSchema, true);

/** Returns the plain JSON in a Value or ListValue field, or `undefined` if the field is unset. */
export function unwrapJson(value: Value | ListValue | undefined): JsonValue | undefined {
  if (isMessage(value, ListValueSchema)) {
    return toJson(ListValueSchema, value);
  }
  return value?.kind.case === undefined ? undefined : toJson(ValueSchema, value);
}

/**
 * Returns a Value that holds `json`. A Date becomes its ISO 8601 string. Like a publish, it throws
 * for anything that JSON cannot represent, such as a Map.
 */
export function wrapJson(json: JsonInput): Value {
  // As a list item, an object with the key `kind` is not mistaken for a Value.
  return fromBinary(ListValueSchema, encodeList([json])).values[0] as Value;
}
