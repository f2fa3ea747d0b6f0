// Repeats the tests of encoding and decoding with the current version of protobuf-es.

import assert from "node:assert/strict";

import "./support/current_protobuf.js";

const SUBJECTS = ["handler_arguments", "json", "reads", "values", "vectors", "wire_codec"];

assert.equal(await import("@bufbuild/protobuf"), await import("protobuf-es-current"));
for (const subject of SUBJECTS) {
  await import(`./${subject}.test.js`);
}
