// `onDeadLetter` on the test broker. The cases in sdk-templates/suite cover the protocol.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { DecodeError, RejectError, Worker, connectClient, makeQueue } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { TestBroker } from "../src/testing.js";
import { DeliverSchema } from "../src/wire_broker_pb.js";
import { Mailbox } from "./support/broker.js";
import { agree, bytes } from "./support/consumer.js";
import { test } from "./support/patience.js";
import { leaseId, scene } from "./support/scene.js";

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

test("an_unreadable_dead_letter_has_its_payload_and_no_body", async (t) => {
  const { client, peer } = await scene(t);
  const letters = new Mailbox<{ readonly payload: Uint8Array; readonly body: unknown }>();
  const worker = new Worker({ client }).handle(
    makeQueue(client, StringValueSchema, CONTRACT),
    () => {},
    { onDeadLetter: (letter) => letters.put(letter) },
  );
  worker.run().catch(() => {});
  await agree(peer);
  const { subscription } = await agree(peer);

  const payload = bytes("\n\x03Ada");
  const id = new Uint8Array(16);
  const messages = [{ leaseId: leaseId(1), leaseMs: 30_000n, id, payload, unreadable: true }];
  peer.send(Opcode.Message, DeliverSchema, { subscription, messages });

  const letter = await letters.take();
  assert.deepEqual([...letter.payload], [...payload]);
  assert.throws(() => letter.body, DecodeError);
});
