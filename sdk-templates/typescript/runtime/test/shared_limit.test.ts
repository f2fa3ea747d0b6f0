// Limits that several handlers share. The cases in sdk-templates/suite cover the protocol.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { SharedLimit, Worker, connectClient } from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";

const BYTE = Uint8Array.of(1);

test("single_and_batch_handlers_share_the_limit_of_their_worker", async () => {
  for (const concurrency of [1, 3]) {
    const broker = new TestBroker({ maxDeliveries: 1 });
    await using client = await connectClient("test", { dial: broker.dial, logger: { warn() {} } });
    const handled = [];
    for (const queue of "abc".repeat(6)) {
      handled.push(broker.handled(queue, await client.publish(queue, BYTE)));
    }

    const started: string[] = [];
    let running = 0;
    let peak = 0;
    const job = (queue: string) => async (): Promise<void> => {
      started.push(queue);
      running += 1;
      peak = Math.max(peak, running);
      await sleep(20);
      running -= 1;
      assert.notEqual(queue, "b", "a failed job frees its slot too");
    };
    const worker = new Worker({ client }, { concurrency })
      .handle("a", job("a"))
      .handle("b", job("b"))
      .handleBatch("c", job("c"), { messages: 2 });
    void worker.run();
    await Promise.all(handled);
    await worker.stop();

    assert.equal(peak, concurrency);
    assert.ok(started.indexOf("b") < started.lastIndexOf("a"), `queues take turns: ${started}`);
  }
});

test("a_timeout_and_a_stopped_worker_leave_the_slot_to_others", async () => {
  const broker = new TestBroker({ maxDeliveries: 1 });
  await using client = await connectClient("test", { dial: broker.dial, logger: { warn() {} } });
  const limit = new SharedLimit(1);
  const stopped = new Worker({ client }).handleBatch("b", () => assert.fail(), {
    limit,
    messages: 1,
  });
  const next = new Worker({ client }).handle("b", () => {}, { limit });
  const message = await client.publish("b", BYTE);
  await client.publish("a", BYTE);

  const hang = async (): Promise<void> => {
    void stopped.run();
    await stopped.ready;
    await sleep(5);
    await stopped.stop();
    void next.run();
    await new Promise(() => {});
  };
  void new Worker({ client }).handle("a", hang, { limit, timeoutMs: 1_000 }).run();
  assert.deepEqual(await broker.handled("b", message), { end: "acked", failures: [] });
});

test("a_limit_is_a_whole_number_from_one", () => {
  for (const size of [0, -1, 1.5, NaN]) {
    assert.throws(() => new SharedLimit(size), { code: "invalid-argument" });
  }
});
