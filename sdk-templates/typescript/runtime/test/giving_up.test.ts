// What a program learns when its client gives up reconnecting.

import assert from "node:assert/strict";

import * as Opcode from "../src/opcode.js";
import { ConsumeAckSchema, ConsumeSchema, ErrorSchema, HelloSchema } from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { test } from "./support/patience.js";
import { scene } from "./support/scene.js";

test("workers_loops_and_responders_fail_with_the_refusal_of_their_token", async (t) => {
  const { client, broker, peer } = await scene(t);
  const workers = [
    new Worker({ client }).handle("orders", () => {}),
    new Worker({ client }, { concurrency: 2 }).handleBatch("orders", () => {}),
  ];
  const consumers = [
    ...workers.map((worker) => worker.run()),
    client.consume("orders").forEach(() => {}),
    client.consume("orders").next(),
    client.serve("prices", (request) => request).closed,
  ];
  const failures = consumers.map((ended) => assert.rejects(ended, { code: "unauthorized" }));
  for (let count = 0; count < consumers.length; count += 1) {
    const { id, message } = await peer.expect(Opcode.Consume, ConsumeSchema);
    const ack = { subscription: message.subscription, group: "default" };
    peer.send(Opcode.ConsumeAck, ConsumeAckSchema, ack, id);
  }
  await Promise.all(workers.map(({ ready }) => ready));

  peer.destroy();
  const next = await broker.peers.take();
  await next.expect(Opcode.Hello, HelloSchema);
  next.send(Opcode.Error, ErrorSchema, { code: 1016, name: "unauthorized" });
  await Promise.all(failures);
});
