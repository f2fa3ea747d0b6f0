// Existing programs that new options and checks could break.

import assert from "node:assert/strict";

import type { DescMessage } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";
import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import {
  type ImplementOptions,
  type Queue,
  connectClient,
  makeOutbox,
  makeQueue,
} from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { TestBroker } from "../src/testing.js";
import { QueueCreateSchema, QueueInfoSchema, QueueOptionsSchema } from "../src/wire_pb.js";
import { test } from "./support/patience.js";
import { scene } from "./support/scene.js";

const PAYLOAD = Uint8Array.of(1);

test("unknown_keys_in_admin_requests_are_refused", async (context) => {
  const { client, peer } = await scene(context);
  const queue = makeQueue(client, StringValueSchema, { queue: "q", version: 0, fingerprint: "" });
  const removed: object = { redriveScope: "stream" };
  const misspelled: object = { queue: "q", grop: "billing" };
  await assert.rejects(
    client.admin.createQueue("q", removed),
    /no option `redriveScope`; remove it/,
  );
  await assert.rejects(client.admin.updateQueue("q", removed), /no option `redriveScope`/);
  await assert.rejects(client.admin.purgeDeadLetters(misspelled), /no option `grop`/);
  await assert.rejects(client.admin.redrive({ letters: misspelled }), /no option `grop`/);
  await assert.rejects(queue.redrive(removed), /no option `redriveScope`/);

  const answer = async (): Promise<void> => {
    const { id, message } = await peer.expect(Opcode.QueueCreate, QueueCreateSchema);
    assert.equal(message.options?.maxDeliveries, 3);
    peer.send(Opcode.QueueInfoResponse, QueueInfoSchema, {}, id);
  };
  await Promise.all([
    client.admin.createQueue("q", create(QueueOptionsSchema, { maxDeliveries: 3 })),
    answer(),
  ]);
});

test("a_number_may_be_a_key_and_an_unknown_option_may_be_undefined", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const publish = async (key: number): Promise<boolean> => {
    const options: object = { idempotencyKey: key, delay: undefined };
    return (await client.publish("q", PAYLOAD, options)).duplicate;
  };

  assert.deepEqual([await publish(1), await publish(2), await publish(1)], [false, false, true]);
});

test("an_option_may_be_an_object_without_a_prototype", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const parts = Object.assign(Object.create(null) as object, { count: 2 });

  await client.publish("q", PAYLOAD, { delayKey: "set", delayMs: 60_000, parts });
  assert.equal(broker.makeDue("q"), 1);
});

test("a_double_of_a_postgres_js_transaction_gets_one_statement", async (context) => {
  const unsafe = context.mock.fn(() => Promise.resolve({ count: 1 }));
  const transaction = { unsafe, savepoint: context.mock.fn() };

  await makeOutbox(StringValueSchema, "q", "").publish(transaction, {});
  assert.equal(unsafe.mock.callCount(), 1);
});

/** Compiles only if one router's options can be passed to a helper for all routers. */
export function forAnyRouter(
  options: ImplementOptions<{ resize: Queue<typeof StringValueSchema> }>,
): ImplementOptions<Record<string, Queue<DescMessage>>> {
  return options;
}
