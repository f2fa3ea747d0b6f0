// Where the client meets the program: what handlers return, throw and leave behind, and values that no broker takes.

import assert from "node:assert/strict";
import { once } from "node:events";
import type { TestContext } from "node:test";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { type Cancellation, type Client, type Delivery, connectClient, makeQueue } from "../src/index.js";
import { logging } from "../src/logging.js";
import * as Opcode from "../src/opcode.js";
import { type Handled, TestBroker } from "../src/testing.js";
import { ErrorSchema, PublishSchema, RecallSchema, SettleSchema } from "../src/wire_pb.js";
import { RejectError, RetryError, SnoozeError, Worker } from "../src/worker.js";
import { Mailbox } from "./support/broker.js";
import { agree, bytes, deliver, numbersOf } from "./support/consumer.js";
import { test } from "./support/patience.js";
import { setRejectionListeners } from "./support/rejections.js";
import { leaseId, scene } from "./support/scene.js";

const MAILS = { queue: "mails", version: 0, fingerprint: "" };

/** What becomes of a message whose first delivery the handler gets, and the warnings of the client and its hooks. */
async function outcome(t: TestContext, handler: (message: Delivery<Uint8Array>, client: Client) => unknown): Promise<Handled & { lines: string[] }> {
  const [broker, lines] = [new TestBroker(), [] as string[]];
  const logger = { debug() {}, warn: (line: string) => void lines.push(line) };
  const client = await connectClient("test", { dial: broker.dial, logger, hooks: [logging(logger)] });
  t.after(() => client.close());
  const endSnoozes = setInterval(() => broker.makeDue("q"), 1);
  t.after(() => clearInterval(endSnoozes));
  let deliveries = 0;
  const worker = new Worker({ client }).handle("q", (message) => (deliveries++ === 0 ? handler(message, client) : undefined));
  void worker.run();
  return { ...(await broker.handled("q", await client.publish("q", bytes("a")))), lines };
}

test("a_publish_that_a_handler_does_not_await_comes_before_the_ack_or_fails_its_own_attempt", async (t) => {
  const { client, peer } = await scene(t);
  const mails = makeQueue(client, StringValueSchema, MAILS);
  const hold = new Mailbox<void>();
  void client.consume("q", { concurrency: 2 }).forEach(async ({ seq }) => {
    if (seq === 1n) {
      void mails.publish({ value: "welcome" });
    } else if (seq === 2n) {
      await hold.take();
    } else {
      await Promise.resolve();
      await mails.submit({ value: "receipt" });
    }
  });
  const { subscription } = await agree(peer);
  deliver(peer, subscription, [1]);
  await peer.acceptPublish();
  assert.deepEqual(numbersOf((await peer.expect(Opcode.Ack, SettleSchema)).message.leaseIds), [1]);
  deliver(peer, subscription, [2, 3]);
  const { id } = await peer.expect(Opcode.Publish, PublishSchema);
  peer.send(Opcode.Error, ErrorSchema, { code: 1001, name: "invalid-argument", message: "no such address" }, id);
  const { message } = await peer.expect(Opcode.Nack, SettleSchema);
  assert.deepEqual(numbersOf(message.leaseIds), [3]);
  assert.match(message.reason, /did not await a publish.*no such address/);
  hold.put();
  assert.deepEqual(numbersOf((await peer.expect(Opcode.Ack, SettleSchema)).message.leaseIds), [2]);
});

test("a_failed_publish_that_the_handler_catches_fails_nothing", async (t) => {
  setRejectionListeners(t, []);
  const { failures } = await outcome(t, (_, client) => client.publish("mails", bytes("a"), { ttlMs: -1 }).catch(() => {}));
  assert.deepEqual(failures, []);
  const dropped = await outcome(t, (_, client) => void client.publish("mails", bytes("a"), { ttlMs: -1 }));
  assert.match(dropped.failures[0]?.reason ?? "", /ttlMs is -1/);
});

test("a_dropped_publish_fails_its_attempt_although_the_program_listens_for_unhandled_rejections", async (t) => {
  const errors: unknown[] = [];
  setRejectionListeners(t, [(error) => errors.push(error)]);
  const { failures } = await outcome(t, (_, client) => void client.publish("mails", bytes("a"), { ttlMs: -1 }));
  assert.match(failures[0]?.reason ?? "", /ttlMs is -1/);
  assert.deepEqual(errors, []);
});

test("a_publish_whose_failure_ends_as_an_unhandled_rejection_fails_its_attempt", async (t) => {
  const errors: unknown[] = [];
  setRejectionListeners(t, [(error) => errors.push(error)]);
  const { client, peer } = await scene(t);
  const publish = (): Promise<unknown> => client.publish("mails", bytes("a"));
  const forgetful: (() => unknown)[] = [
    () => void publish().then(() => {}),
    () => void publish().finally(() => {}),
    () => [1].forEach(async () => void (await publish())),
    () => void Promise.all([publish()]),
    async () => void (await client.submit("mails", bytes("a"))).result.then(() => {}),
  ];
  const careful: (() => unknown)[] = [
    () => void publish().then(() => {}).catch(() => {}),
    () => void Promise.allSettled([publish()]),
    () => [1].forEach(async () => {
      try {
        await publish();
      } catch {}
    }),
  ];
  const handlers = [...forgetful, ...careful];
  void client.consume("q").forEach(async ({ seq }) => {
    await Promise.resolve();
    await handlers[Number(seq) - 1]?.();
  });
  const { subscription } = await agree(peer);
  for (const [index, handler] of handlers.entries()) {
    deliver(peer, subscription, [index + 1]);
    const { id } = await peer.expect(Opcode.Publish, PublishSchema);
    peer.send(Opcode.Error, ErrorSchema, { code: 1001, name: "invalid-argument", message: "no such address" }, id);
    const fails = forgetful.includes(handler);
    const { message } = await peer.expect(fails ? Opcode.Nack : Opcode.Ack, SettleSchema);
    assert.match(message.reason, fails ? /did not await a publish.*no such address/ : /^$/);
  }
  assert.equal(errors.length, forgetful.length);
  assert.equal(process.listenerCount("unhandledRejection"), 1);
});

test("options_that_would_be_misread_are_refused", async (t) => {
  const client = await connectClient("test", { dial: new TestBroker().dial });
  t.after(() => client.close());
  const mails = makeQueue(client, StringValueSchema, MAILS);
  const cases: [unknown, RegExp][] = [
    [60_000, /options of a publish are a number/],
    [{ idempotencyKey: Number.NaN }, /key is NaN/],
    [{ uniqueKey: {} }, /key is an object/],
    [{ headers: { a: {} } }, /header "a" is an object/],
  ];
  for (const [options, expected] of cases) {
    await assert.rejects(mails.publish({}, options as never), expected);
    await assert.rejects(mails.publishAtomic([{}], options as never), expected);
  }
  await assert.rejects(mails.upsertSchedule("s", {}, { cron: "@daily", timezone: "Europe/Berlin" } as never), /no option `timezone`/);
});

test("an_ack_does_not_wait_for_publishes_that_begin_after_the_handler_has_returned", async (t) => {
  const { client, peer } = await scene(t);
  const feed = async (): Promise<void> => {
    await client.publish("rows", bytes("first"));
    await client.publish("rows", bytes("never answered"));
  };
  new Worker({ client }).handle("q", () => void feed().catch(() => {})).run().catch(() => {});
  deliver(peer, (await agree(peer)).subscription, [1]);
  await peer.acceptPublish();
  const frames = [await peer.frames.take(), await peer.frames.take()];
  assert.deepEqual(new Set(frames.map(({ opcode }) => opcode)), new Set([Opcode.Publish, Opcode.Ack]));
});

test("a_verdict_counts_inside_a_wrapper_and_when_it_is_returned", async (t) => {
  const retry = new RetryError("busy", { delayMs: 7 });
  const any = await outcome(t, () => Promise.any([Promise.reject(new Error("down")), Promise.reject(new Error("no", { cause: retry }))]));
  assert.equal(any.failures[0]?.delayMs, 7);
  assert.equal((await outcome(t, () => Promise.reject(new RejectError("enough", { cause: retry })))).end, "rejected");
  assert.equal((await outcome(t, () => new RejectError("never"))).end, "rejected");
  assert.deepEqual((await outcome(t, async () => ({ rows: 1 }))).failures, []);
  assert.match((await outcome(t, function* () {})).failures[0]?.reason ?? "", /generator/);
});

test("a_snooze_is_no_failure", async (t) => {
  const snoozed = { end: "acked", failures: [], snoozes: [500], lines: [] };
  assert.deepEqual(await outcome(t, () => Promise.reject(new Error("429", { cause: new SnoozeError(500) }))), snoozed);
  assert.deepEqual(await outcome(t, (message) => message.snooze(500)), snoozed);
  assert.match((await outcome(t, (message) => message.snooze(-1))).failures[0]?.reason ?? "", /snooze is -1/);
  assert.throws(() => new SnoozeError(Number.NaN), { code: "invalid-argument" });
});

test("a_stack_has_the_innermost_calls_of_an_error_and_its_cause_but_none_of_the_runtime", async (t) => {
  const { client, peer } = await scene(t);
  void client.consume("q").forEach(function bill() {
    const cause = new Error("deep");
    cause.stack = `Error: deep\n    at innermost (a.js:1:1)${"\n    at ä (a.js:2:1)".repeat(1_000)}`;
    throw new Error("no invoice", { cause });
  });
  deliver(peer, (await agree(peer)).subscription, [1]);
  const { stack } = (await peer.expect(Opcode.Nack, SettleSchema)).message;
  assert.match(stack, /^at bill .*edges\.test.*\ncaused by:\nat innermost/);
  assert.ok(bytes(stack).length <= 4096);
});

test("a_batch_is_cancelled_when_an_operator_has_taken_all_of_its_messages", async (t) => {
  const { client, peer } = await scene(t);
  const signals = new Mailbox<AbortSignal>();
  const worker = new Worker({ client }).handleBatch("q", (_, { signal }) => (signals.put(signal), once(signal, "abort")), { messages: 2 });
  worker.run().catch(() => {});
  deliver(peer, (await agree(peer)).subscription, [1, 2]);
  const signal = await signals.take();
  for (const number of [1, 2]) {
    peer.send(Opcode.Recall, RecallSchema, { leaseIds: [leaseId(number)], ended: "dropped", cancel: true });
    await Promise.all([client.publish("other", bytes("after the recall")), peer.acceptPublish()]);
    assert.equal(signal.aborted, number === 2);
  }
  assert.match(String(signal.reason), /dropped/);
});

test("a_worker_that_stops_cancels_its_late_handlers_and_leaves_the_client_open", async (t) => {
  const client = await connectClient("test", { dial: new TestBroker().dial, graceMs: 1, logger: { warn() {} } });
  t.after(() => client.close());
  const signals = new Mailbox<AbortSignal>();
  const worker = new Worker({ client }).handle("q", (_, { signal }) => (signals.put(signal), new Promise(() => {})));
  const failed = assert.rejects(worker.run(), { code: "timeout" });
  await client.publish("q", bytes("a"));
  const signal = await signals.take();
  await Promise.all([worker.stop(), failed]);
  const [again] = await client.fetch("q");
  assert.deepEqual([signal.aborted, again?.attempt], [true, 2]);
  again?.ack();
});

test("for_each_takes_both_forms_of_a_handler", async (t) => {
  const client = await connectClient("test", { dial: new TestBroker().dial });
  t.after(() => client.close());
  const seen = new Mailbox<unknown>();
  function bill(_message: Delivery<Uint8Array>, retries = 3): void {
    seen.put(retries);
  }
  void client.consume("old").forEach(bill);
  void client.consume("new").forEach((_, { signal }) => seen.put(signal.aborted));
  void client.consume("optional").forEach((_, { signal }: Partial<Cancellation> = {}) => seen.put(signal?.aborted));
  for (const [queue, expected] of [["old", 3], ["new", false], ["optional", false]] as const) {
    await client.publish(queue, bytes("a"));
    assert.equal(await seen.take(), expected);
  }
});

test("a_value_that_no_broker_takes_is_refused_and_not_repaired", async (t) => {
  const client = await connectClient("test", { dial: new TestBroker().dial });
  t.after(() => client.close());
  const [mails, half, nan] = [makeQueue(client, StringValueSchema, MAILS), "😀".slice(0, 1), Number.NaN];
  const wrong = [{ ttlMs: -1 }, { ttlMs: Infinity }, { delayMs: nan }, { deliverAt: new Date(nan) }, { orderingKey: half }, { headers: { a: half } }];
  for (const act of [
    ...wrong.map((options) => () => mails.publish({}, options)),
    () => mails.publish({ value: half }),
    () => mails.fetch({ waitMs: -1 }),
    () => client.call("q", bytes("a"), { timeoutMs: nan }),
    () => connectClient("test", { dial: new TestBroker().dial, graceMs: nan }),
    async () => mails.consume({ visibilityTimeoutMs: -1 }),
    async () => mails.consume({ startAt: { offset: 0.5 } }),
  ]) {
    await assert.rejects(act, { code: "invalid-argument" }, String(act));
  }
  await mails.publish({ value: "😀\ufffd" });
});

test("a_client_accepts_deadlines_that_have_just_passed", async () => {
  const client = await connectClient("test", { dial: new TestBroker().dial, waitMs: -1, graceMs: -1 });
  assert.equal(client.state, "connected");
  await client.close();
});
