import assert from "node:assert/strict";

import { fromBinary, fromJsonString, toBinary } from "@bufbuild/protobuf";
import * as mini from "zod/mini";

import { models } from "./models.js";
import { FolderSchema, SignupSchema, TraceSchema, UpdateSchema } from "./queues/index.js";
import { toPlainJson } from "./queues/qwerq/json.js";
import { toZod } from "./queues/qwerq/zod.js";

for (const schema of [FolderSchema, TraceSchema]) {
  const [model, samples] = models[schema.name] ?? assert.fail(schema.name);
  for (const sample of samples) {
    const message = fromJsonString(schema, JSON.stringify(sample));
    assert.deepEqual(model.parse(toPlainJson(schema, message)), sample);
  }
}

const huge = fromJsonString(FolderSchema, '{"size": "9007199254740993"}');
assert.deepEqual(toPlainJson(FolderSchema, huge), { size: "9007199254740993", children: [] });

for (const schema of [FolderSchema, TraceSchema, UpdateSchema]) {
  const [model, samples] = models[schema.name] ?? assert.fail(schema.name);
  for (const sample of samples) {
    const payload = toBinary(schema, fromJsonString(schema, JSON.stringify(sample)));
    assert.deepEqual(toZod(schema, fromBinary(schema, payload), model), sample);
  }
}

// A default fills an absent field, and a list that the model would refuse as empty.
const signup = fromJsonString(SignupSchema, '{"email": "ada"}');
const WithDefaults = mini.object({
  referrer: mini._default(mini.string(), "none"),
  tags: mini._default(mini.array(mini.string()).check(mini.minLength(1)), ["new"]),
});
assert.deepEqual(toZod(SignupSchema, signup, WithDefaults), { referrer: "none", tags: ["new"] });
assert.throws(() => toZod(SignupSchema, signup, mini.object({ email: mini.email() })), /email/);
