// Limits that several handlers share. The cases in sdk-templates/suite cover the protocol.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { SharedLimit, Worker, connectClient } from "../src/index.js";
import { Gate } from "../src/shared_limit.js";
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

test("an_invalid_weight_is_ignored_with_a_warning", async () => {
  for (const weight of [0, -1, 0.5, NaN, 1_001]) {
    const broker = new TestBroker();
    const warnings: string[] = [];
    const logger = { warn: (line: string) => void warnings.push(line) };
    await using client = await connectClient("test", { dial: broker.dial, logger });
    await client.publish("a", BYTE);

    let handled = 0;
    const worker = new Worker({ client }, { concurrency: 2 });
    await broker.drain(worker.handle("a", () => void (handled += 1), { weight }));
    assert.equal(handled, 1);
    assert.deepEqual(warnings, [
      `qwerq: a handler's weight is ignored: it is ${weight}; use a whole number from 1 to 1000`,
    ]);
  }
});

test("busy_handlers_get_slots_in_proportion_to_their_weights", () => {
  for (const size of [1, 4, 32]) {
    const limit = new SharedLimit(size);
    const gates = [new Gate(limit, 10, size), new Gate(limit, 1, size)];
    const running: (() => void)[] = [];
    const started: Gate[] = [];
    while (started.length < 220) {
      const [gate] = gates.filter((gate) => gate.reserve(() => {}));
      if (gate === undefined) {
        // All handlers return at the same moment.
        running.splice(0).forEach((finish) => finish());
      } else {
        running.push(gate.enter(() => {}));
        started.push(gate);
      }
      assert.ok(running.length <= size);
    }
    assert.equal(started.slice(110).filter((gate) => gate === gates[1]).length, 10);
  }
});

test("weighted_handlers_without_work_leave_their_slots_to_others", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const worker = new Worker({ client }, { concurrency: 2 })
    .handle("a", () => {}, { weight: 10, concurrency: 1 })
    .handleBatch("b", () => {}, { weight: 5, messages: 2, waitMs: 1 })
    .handle("c", () => {});
  void worker.run();
  for (const queue of "abcbacca") {
    const outcome = await broker.handled(queue, await client.publish(queue, BYTE));
    assert.equal(outcome.end, "acked");
  }
  await worker.stop();
});

test("a_wait_for_a_job_of_the_same_limit_is_logged_and_named_in_the_timeout", async () => {
  for (const isShared of [true, false]) {
    const broker = new TestBroker();
    const lines: string[] = [];
    const logger = { warn: (line: string) => void lines.push(line) };
    await using client = await connectClient("test", { dial: broker.dial, logger });
    let outcome = "";
    const outer = async (): Promise<void> => {
      const { id } = await client.publish("inner", BYTE, { delayMs: 60_000, delayKey: "k" });
      outcome = await client.wait("inner", id, 1).then(String, String);
    };
    const worker = new Worker({ client }, { concurrency: 1 })
      .handle("outer", outer)
      .handle("inner", () => {}, isShared ? {} : { limit: new SharedLimit(1) });
    void worker.run();
    await broker.handled("outer", await client.publish("outer", BYTE));
    await worker.stop();

    assert.match(outcome, /has not finished/);
    assert.equal(outcome.includes("concurrency limit (1) that queue inner needs"), isShared);
    assert.equal(lines.join().includes("possible deadlock"), isShared);
  }
});
