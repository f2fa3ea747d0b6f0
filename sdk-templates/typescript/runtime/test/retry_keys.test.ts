// `Queue.withRetryKeys`. The shared suite has the rules that all clients follow.

import assert from "node:assert/strict";
import { test } from "node:test";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { Queue, makeQueue } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { PublishSchema, SettleSchema, SettledSchema } from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { scene } from "./support/scene.js";

void test("retry_keys_follow_a_named_handle_and_outlast_a_worker", async (t) => {
  const { client, peer } = await scene(t);
  const plain = makeQueue(client, StringValueSchema, { queue: "q", version: 0, fingerprint: "" });
  const keyed = Queue.named(Queue.withRetryKeys(plain), "other");
  const stopped = new Worker({ client }).stop();
  peer.send(Opcode.Settled, SettledSchema, {}, (await peer.expect(Opcode.Ack, SettleSchema)).id);
  await stopped;

  const keys = [];
  for (const queue of [plain, keyed]) {
    await queue.submit({ value: "m" });
    const { message } = await peer.expect(Opcode.Publish, PublishSchema);
    keys.push([message.queue, message.items[0]?.idempotencyKey !== ""]);
  }
  assert.deepEqual(keys, [
    ["q", false],
    ["other", true],
  ]);
});
