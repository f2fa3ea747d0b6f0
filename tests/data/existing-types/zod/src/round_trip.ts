import assert from "node:assert/strict";

import { fromJsonString } from "@bufbuild/protobuf";

import { models } from "./models.js";
import { FolderSchema, TraceSchema } from "./queues/index.js";
import { toPlainJson } from "./queues/qwerq/json.js";

for (const schema of [FolderSchema, TraceSchema]) {
  const [model, samples] = models[schema.name] ?? assert.fail(schema.name);
  for (const sample of samples) {
    const message = fromJsonString(schema, JSON.stringify(sample));
    assert.deepEqual(model.parse(toPlainJson(schema, message)), sample);
  }
}

const huge = fromJsonString(FolderSchema, '{"size": "9007199254740993"}');
assert.deepEqual(toPlainJson(FolderSchema, huge), { size: "9007199254740993", children: [] });
