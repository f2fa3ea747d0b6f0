// Compares the codec for protocol messages with protobuf-es.

import assert from "node:assert/strict";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";

import { DeliverSchema } from "../src/wire_broker_pb.js";
import { fromWireBytes, toWireBytes } from "../src/wire_codec.js";
import { ControlSchema } from "../src/wire_management_pb.js";
import { FetchSchema, HeartbeatSchema } from "../src/wire_pb.js";
import { test } from "./support/patience.js";
import { Random } from "./support/random.js";

test("every_protocol_message_is_written_and_read_as_by_protobuf_es", () => {
  const schemas = [FetchSchema, DeliverSchema, ControlSchema].flatMap(({ file }) => file.messages);
  for (const schema of schemas.filter(({ fields }) => fields.length > 0)) {
    for (let seed = 1; seed <= 8; seed += 1) {
      const what = `${schema.name}, seed ${seed}`;
      const message = create(schema, new Random(seed).message(schema));
      const bytes = toBinary(schema, message);
      assert.deepEqual(toWireBytes(schema, message), bytes, what);
      assert.deepEqual(fromWireBytes(schema, bytes), fromBinary(schema, bytes), what);

      // An empty message keeps them all as unknown fields.
      assert.deepEqual(
        toWireBytes(HeartbeatSchema, fromWireBytes(HeartbeatSchema, bytes)),
        bytes,
        what,
      );
      if (bytes.length > 0) {
        assert.throws(() => fromWireBytes(schema, bytes.subarray(0, -1)), what);
      }
    }
  }
});

test("a_value_out_of_range_names_its_field", () => {
  assert.throws(() => toWireBytes(FetchSchema, create(FetchSchema, { max: -1 })), /Fetch\.max/);
});
