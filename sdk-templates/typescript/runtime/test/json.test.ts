// A Value field carries plain JSON through `wrapJson` and `unwrapJson`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { type JsonValue, create, fromBinary } from "@bufbuild/protobuf";
import { ListValueSchema, ValueSchema } from "@bufbuild/protobuf/wkt";

import { unwrapJson, wrapJson } from "../src/json.js";
import { encoder } from "../src/message_encoder.js";

const SAMPLES: JsonValue[] = [
  ...[null, 0, 1042, 0.5, 2 ** 53, "", "7", false, [], {}],
  { order: 1042, lines: [{ count: -3 }, null] },
  { kind: { case: "stringValue", value: "looks like a Value" } },
  { fields: {} },
];

test("json_arrives_as_it_was_wrapped", () => {
  const encode = encoder(ValueSchema);
  for (const sample of SAMPLES) {
    assert.deepEqual(unwrapJson(fromBinary(ValueSchema, encode(wrapJson(sample)))), sample);
  }
  assert.deepEqual(unwrapJson(create(ListValueSchema, { values: SAMPLES.map(wrapJson) })), SAMPLES);
  assert.equal(unwrapJson(wrapJson(new Date(0))), "1970-01-01T00:00:00.000Z");
});

test("an_unset_value_is_undefined", () => {
  assert.equal(unwrapJson(undefined), undefined);
  assert.equal(unwrapJson(create(ValueSchema)), undefined);
});

test("a_value_that_is_not_json_is_refused", () => {
  assert.throws(() => wrapJson({ at: new Map([[1, 2]]) } as never), /a JSON object/);
});
