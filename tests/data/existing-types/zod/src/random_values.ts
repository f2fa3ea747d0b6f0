// Sends random values of the random models through the broker, and compares what arrives.

import assert from "node:assert/strict";

import { type DescMessage, fromJsonString } from "@bufbuild/protobuf";

import * as generated from "./queues/index.js";
import type { Queue } from "./queues/qwerq/index.js";
import { toZod } from "./queues/qwerq/zod.js";
import { kinds } from "./random_models.js";

const q = await generated.connect(process.env["QWERQ_BROKER"] ?? "");
for (const [at, { model, draw }] of kinds.entries()) {
  const schema = Reflect.get(generated, `Model${at}Schema`) as DescMessage;
  const queue = Reflect.get(q, `model${at}s`) as Queue<DescMessage>;
  const sent = Array.from({ length: 50 }, () => model.parse(draw()));
  await queue.publishAll(sent.map((value) => fromJsonString(schema, JSON.stringify(value))));

  for (const value of sent) {
    const [delivery] = await queue.fetch({ max: 1, waitMs: 60_000 });
    assert.ok(delivery);
    delivery.ack();
    assert.deepEqual(toZod(schema, delivery.body, model), value);
  }
}
await q.close();
console.log("arrived");
