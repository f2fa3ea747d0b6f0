// `onDeadLetter` on the test broker. The cases in sdk-templates/suite cover the protocol.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { RejectError, Worker, connectClient, makeQueue } from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";

const CONTRACT = { queue: "exports", version: 0, fingerprint: "" };

test("a_handler_gets_old_and_new_dead_letters_once_and_skips_undecodable_ones", async () => {
  const broker = new TestBroker({ maxDeliveries: 2 });
  const lines: string[] = [];
  const logger = { warn: (line: string) => void lines.push(line) };
  await using client = await connectClient("test", { dial: broker.dial, logger });
  const queue = makeQueue(client, StringValueSchema, CONTRACT);
  const group = "billing";

  await queue.publish({ value: "old" });
  const earlier = new Worker({ client }).handle(
    queue,
    () => Promise.reject(new RejectError("no")),
    { group },
  );
  await assert.rejects(broker.drain(earlier));
  await earlier.stop();

  await queue.publish({ value: "new" });
  await client.publish("exports", Uint8Array.of(0xff));
  const calls: string[] = [];
  const worker = new Worker({ client }).handle(queue, () => Promise.reject(new Error("boom")), {
    group,
    onDeadLetter: ({ body, reason, attempts, attempt }) => {
      assert.equal(attempt, 2, "a failed call is retried");
      calls.push(`${body.value} ${reason} ${attempts}`);
    },
  });
  await assert.rejects(broker.drain(worker));
  await broker.drain(worker);
  await worker.stop();

  assert.deepEqual(calls, ["old rejected 1", "new max-deliveries 2"]);
  assert.match(lines.join(), /a dead letter is skipped/);
});
