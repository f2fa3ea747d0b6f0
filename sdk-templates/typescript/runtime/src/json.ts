// Converts between plain JSON and messages, such as a Value. A Struct field needs no conversion.
//
// `index` does not export this module, so its names cannot collide with a program's own.

import {
  type DescField,
  type DescMessage,
  type JsonObject,
  type JsonValue,
  type MessageShape,
  ScalarType,
  fromBinary,
  isMessage,
  toJson,
} from "@bufbuild/protobuf";
import { type ListValue, ListValueSchema, type Value, ValueSchema } from "@bufbuild/protobuf/wkt";

import { encoder } from "./message_encoder.js";
import type { JsonInput } from "./message_input.js";

const encodeList = encoder(ListValueSchema);

const LONG_TYPES: readonly (ScalarType | undefined)[] = [
  ScalarType.INT64,
  ScalarType.UINT64,
  ScalarType.SINT64,
  ScalarType.FIXED64,
  ScalarType.SFIXED64,
];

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

/**
 * Returns a message as the JSON that a validator such as zod expects. Unlike `toJson`, it keeps
 * zeros and empty lists, and returns a 64-bit integer as a number unless that would lose digits.
 */
export function toPlainJson<Desc extends DescMessage>(
  schema: Desc,
  message: MessageShape<Desc>,
): JsonValue {
  return restoreIntegers(schema, toJson(schema, message, { alwaysEmitImplicit: true }));
}

function restoreIntegers(schema: DescMessage, json: JsonValue): JsonValue {
  // The JSON of a well-known type does not consist of its fields.
  if (schema.typeName.startsWith("google.protobuf.")) {
    return json;
  }

  const object = json as JsonObject;
  for (const field of schema.fields) {
    if (!Object.hasOwn(object, field.jsonName)) {
      continue;
    }
    const value = object[field.jsonName] as JsonValue;
    if (field.fieldKind === "list") {
      object[field.jsonName] = (value as JsonValue[]).map((item) => restoreElement(field, item));
    } else if (field.fieldKind === "map") {
      const map = value as JsonObject;
      for (const [key, item] of Object.entries(map)) {
        map[key] = restoreElement(field, item);
      }
    } else {
      object[field.jsonName] = restoreElement(field, value);
    }
  }
  return object;
}

function restoreElement(field: DescField, json: JsonValue): JsonValue {
  if (field.message !== undefined) {
    return restoreIntegers(field.message, json);
  }
  const isSafe = LONG_TYPES.includes(field.scalar) && Number.isSafeInteger(Number(json));
  return isSafe ? Number(json) : json;
}
