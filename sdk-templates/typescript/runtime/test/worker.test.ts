// What a worker makes of what its handlers do, against the broker for tests.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";

import { type StringValue, StringValueSchema } from "@bufbuild/protobuf/wkt";

import { type Client, type ConnectOptions, type Delivery, type Queue, connectClient, makeQueue, makeService } from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { RejectError, RetryError, Worker } from "../src/worker.js";
import { Mailbox } from "./support/broker.js";
import { patiently, test } from "./support/patience.js";

interface Shop {
  readonly broker: TestBroker;
  readonly client: Client;
  readonly orders: Queue<typeof StringValueSchema>;
}

async function shop(t: TestContext, options: ConnectOptions = {}): Promise<Shop> {
  const broker = new TestBroker();
  const client = await connectClient("test", { dial: broker.dial, logger: { warn() {} }, ...options });
  t.after(() => client.close());
  return { broker, client, orders: makeQueue(client, StringValueSchema, { queue: "orders", version: 0, fingerprint: "" }) };
}

test("what_a_handler_throws_decides_what_becomes_of_its_message", async (t) => {
  const { broker, client, orders } = await shop(t);
  const worker = new Worker({ client });
  worker.handle(
    orders,
    ({ body, attempt }, { group }) => {
      assert.equal(group, "billing");
      switch (body.value) {
        case "never":
          throw new RejectError("no such customer", { cause: new Error("404") });
        case "later":
          if (attempt === 1) {
            throw new RetryError("the provider is busy", { delayMs: 60_000 });
          }
          return;
        case "bad":
          throw new Error("no invoice", { cause: new Error("no paper") });
      }
    },
    { group: "billing" },
  );
  const running = worker.run();
  await worker.ready;
  const fate = async (value: string): Promise<unknown> => {
    const { end, failures } = await patiently(`${value} is handled`, broker.handled("orders", await orders.publish({ value })));
    return [end, failures.map(({ reason, delayMs }) => [reason, delayMs])];
  };
  assert.deepEqual(await fate("good"), ["acked", []]);
  assert.deepEqual(await fate("never"), ["rejected", [["no such customer: 404", undefined]]]);
  assert.deepEqual(await fate("later"), ["acked", [["the provider is busy", 60_000]]]);
  assert.deepEqual(await fate("bad"), ["given-up", Array.from({ length: 30 }, () => ["no invoice: no paper", undefined])]);
  // What is no message of the contract never reaches the handler.
  const { end } = await broker.handled("orders", await client.publish("orders", Uint8Array.of(0xff)));
  assert.equal(end, "rejected");
  await worker.stop();
  await running;
});

for (const how of ["message", "batch"] as const) {
  test(`whatever_delay_and_reason_a_handler_of_a_${how}_gives_the_worker_goes_on`, async (t) => {
    const { broker, client, orders } = await shop(t, { graceMs: 60_000 });
    const worker = new Worker({ client });
    const given: Record<string, (message: Delivery<StringValue>) => void> = {
      past: () => {
        throw new RetryError("due before", { delayMs: -500.5 });
      },
      far: (message) => message.nack({ delayMs: 1e30, reason: "far" }),
      "no number": () => {
        throw new RetryError("in a while", { delayMs: Number("Thu, 24 Dec") });
      },
      "an error": (message) => message.reject(new Error("no customer") as never),
      "no text": (message) => message.nack({ reason: ["a", "b"] as never }),
      "no message": () => {
        throw Object.defineProperty(new Error(), "message", { get: () => assert.fail() });
      },
    };
    const work = (message: Delivery<StringValue>): void => {
      if (message.attempt === 1) {
        given[message.body.value]?.(message);
      }
    };
    if (how === "message") {
      worker.handle(orders, work);
    } else {
      worker.handleBatch(orders, (messages) => messages.forEach(work), { messages: 1 });
    }
    const running = worker.run();
    for (const [value, end, reason, delayMs] of [
      ["past", "acked", "due before", 0],
      ["far", "acked", "far", 1e15],
      ["no number", "acked", "in a while", undefined],
      ["an error", "rejected", "no customer", undefined],
      ["no text", "acked", '["a","b"]', undefined],
      ["no message", "acked", "unreadable object", undefined],
    ] as const) {
      const handled = await patiently(`${value} is handled`, broker.handled("orders", await orders.publish({ value })));
      assert.deepEqual(handled, { end, failures: [{ reason, delayMs }] });
    }
    await worker.stop();
    await running;
  });
}

test("a_worker_has_as_many_handlers_at_once_as_it_is_told_and_finishes_them_when_it_stops", async (t) => {
  const { broker, client, orders } = await shop(t);
  const [begun, gates] = [new Mailbox<string>(), new Map<string, () => void>()];
  const worker = new Worker({ client }).handle(
    orders,
    async ({ body }) => {
      begun.put(body.value);
      await new Promise<void>((resolve) => gates.set(body.value, resolve));
    },
    { concurrency: 2 },
  );
  const published = await orders.publishAll(["a", "b", "c"].map((value) => ({ value })));
  const running = worker.run();
  assert.deepEqual([await begun.take(), await begun.take(), begun.size], ["a", "b", 0]);
  const stopped = worker.stop();
  gates.forEach((finish) => finish());
  await patiently("the worker has stopped", Promise.all([stopped, running]));
  for (const at of [0, 1]) {
    assert.equal((await broker.handled("orders", published[at] ?? assert.fail())).end, "acked");
  }
  // The third one was not begun, so it costs no attempt.
  const next = await connectClient("test", { dial: broker.dial });
  t.after(() => next.close());
  const [left] = await next.fetch("orders");
  assert.deepEqual([left?.seq, left?.attempt], [2n, 1]);
  left?.ack();
});

for (const how of ["a_message", "a_batch", "a_call"] as const) {
  test(`a_worker_ends_though_the_handler_of_${how}_never_returns`, async (t) => {
    const { broker, client, orders } = await shop(t, { graceMs: 1 });
    const begun = new Mailbox<void>();
    const never = (): Promise<never> => {
      begun.put();
      return new Promise(() => {});
    };
    const contract = { queue: "orders", version: 0, fingerprint: "" };
    const worker = new Worker({ client });
    if (how === "a_message") {
      worker.handle(orders, never);
    } else if (how === "a_batch") {
      worker.handleBatch(orders, never, { messages: 1 });
    } else {
      worker.serve(makeService(client, StringValueSchema, StringValueSchema, contract), never);
    }
    const running = worker.run();
    await worker.ready;
    const other = await connectClient("test", { dial: broker.dial });
    // Nobody answers its call.
    t.after(() => other.close().catch(() => {}));
    if (how === "a_call") {
      void other.call("orders", new Uint8Array(0)).catch(() => {});
    } else {
      await other.publish("orders", new Uint8Array(0));
    }
    await begun.take();
    // Whoever closes the client stops the worker.
    void client.close();
    await assert.rejects(patiently("the worker has ended", running), { code: "timeout", message: /: orders$/ });
  });
}

test("a_batch_is_handled_when_it_is_full_or_has_waited_long_enough", async (t) => {
  const { broker, client, orders } = await shop(t);
  const batches = new Mailbox<string>();
  const worker = new Worker({ client }).handleBatch(
    orders,
    (messages: readonly Delivery<StringValue>[]) => {
      batches.put(messages.map(({ body }) => body.value).join(""));
      if (messages.length === 2) {
        // It is settled; what is thrown goes for the other one.
        messages[0]?.ack();
        throw new RejectError("two are too few");
      }
    },
    { messages: 3, waitMs: 20 },
  );
  const published = await orders.publishAll([..."abcde"].map((value) => ({ value })));
  const running = worker.run();
  assert.equal(await batches.take("the first batch is full"), "abc");
  assert.equal(await batches.take("the second batch has waited"), "de");
  const ends = await Promise.all(published.map(async (message) => (await broker.handled("orders", message)).end));
  assert.deepEqual(ends, ["acked", "acked", "acked", "acked", "rejected"]);
  await worker.stop();
  await running;
});

test("a_batch_without_a_size_or_a_time_is_still_handled", async (t) => {
  const { broker, client, orders } = await shop(t);
  const worker = new Worker({ client }).handleBatch(orders, (messages) => assert.equal(messages.length, 1), {
    messages: 0,
    waitMs: Infinity,
    concurrency: 0,
  });
  const published = await orders.publishAll([{ value: "a" }, { value: "b" }]);
  const running = worker.run();
  const ends = await Promise.all(published.map(async (message) => (await broker.handled("orders", message)).end));
  assert.deepEqual(ends, ["acked", "acked"]);
  await worker.stop();
  await running;
});

test("a_message_that_does_not_decode_leaves_its_batch_alone", async (t) => {
  const { broker, client, orders } = await shop(t);
  const worker = new Worker({ client }).handleBatch(orders, (messages) => assert.equal(messages.length, 2), { messages: 2, waitMs: 60_000 });
  const first = await orders.publish({ value: "a" });
  const bad = await client.publish("orders", Uint8Array.of(0xff));
  const last = await orders.publish({ value: "b" });
  const running = worker.run();
  const ends = await Promise.all([first, bad, last].map(async (message) => (await broker.handled("orders", message)).end));
  assert.deepEqual(ends, ["acked", "rejected", "acked"]);
  await worker.stop();
  await running;
});

test("what_waits_for_its_batch_goes_back_when_the_worker_stops", async (t) => {
  const { broker, client, orders } = await shop(t);
  const worker = new Worker({ client }).handleBatch(orders, () => assert.fail("it is not full"), { waitMs: 60_000 });
  const running = worker.run();
  await worker.ready;
  await orders.publish({ value: "a" });
  await patiently("the worker stops at once", worker.stop());
  await running;
  const next = await connectClient("test", { dial: broker.dial });
  t.after(() => next.close());
  const [left] = await next.fetch("orders");
  assert.equal(left?.attempt, 1);
  left?.ack();
});

test("a_worker_answers_calls_beside_its_queues", async (t) => {
  const { broker, client } = await shop(t);
  const contract = { queue: "echo", version: 0, fingerprint: "" };
  const echo = makeService(client, StringValueSchema, StringValueSchema, contract);
  const worker = new Worker({ client }).serve(echo, ({ value }) => ({ value: `${value}!` }));
  const running = worker.run();
  await worker.ready;
  const caller = await connectClient("test", { dial: broker.dial });
  t.after(() => caller.close());
  assert.equal((await makeService(caller, StringValueSchema, StringValueSchema, contract)({ value: "a" })).value, "a!");
  await worker.stop();
  await running;
});

test("a_worker_without_handlers_does_not_run", async (t) => {
  const { client } = await shop(t);
  await assert.rejects(new Worker({ client }).run(), /nothing to do/);
});

test("the_broker_for_tests_stores_a_message_with_a_known_key_once", async (t) => {
  const { client, orders } = await shop(t);
  const first = await orders.publish({ value: "a" }, { idempotencyKey: "k" });
  const second = await orders.publish({ value: "a" }, { idempotencyKey: "k" });
  assert.deepEqual([first.duplicate, second.duplicate, second.id], [false, true, first.id]);
  const all = await client.fetch("orders", { max: 10 });
  assert.equal(all.length, 1);
  all[0]?.ack();
});
