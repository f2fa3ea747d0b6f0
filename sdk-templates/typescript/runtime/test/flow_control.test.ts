// Lanes, priorities and delay keys: what only this client has, and its broker for tests. The rules of all languages are cases of the suite.

import assert from "node:assert/strict";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { type Client, type PublishOptions, connectClient, makeQueue } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { TestBroker } from "../src/testing.js";
import { ConsumeSchema } from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { ScriptedBroker } from "./support/broker.js";
import { test } from "./support/patience.js";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const LATER = { delayMs: 60_000 };

async function fetched(client: Client): Promise<string[]> {
  const messages = await client.fetch("q", { max: 100 });
  messages.forEach((message) => message.ack());
  return messages.map((message) => new TextDecoder().decode(message.payload));
}

test("a_value_that_the_wire_would_bend_is_refused", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const numbers = [2.5, -1, 2 ** 32, Number.NaN, "9", false].map((priority) => ({ priority }));
  for (const options of [...numbers, { lane: 0 }, { delayKey: 17 }] as PublishOptions[]) {
    const refusal = { code: "invalid-argument", message: /; use a (whole number|string)/ };
    await assert.rejects(client.publish("q", bytes("a"), options), refusal);
    await assert.rejects(client.publishAtomic("q", [{ payload: bytes("a") }, { payload: bytes("b"), options }]), refusal);
  }
  assert.deepEqual(await fetched(client), []);
});

test("the_broker_for_tests_delivers_by_priority_and_in_turns_of_lanes", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const all = { last: { priority: 0 }, a1: { lane: "a" }, a2: { lane: "a" }, a3: { lane: "a" }, b1: { lane: "b" }, first: { priority: 9 } };
  await client.publishAll("q", Object.entries(all).map(([text, options]) => ({ payload: bytes(text), options })));
  assert.deepEqual(await fetched(client), ["first", "a1", "b1", "a2", "a3", "last"]);
});

test("the_broker_for_tests_keeps_a_message_with_a_delay_key_until_it_is_made_due", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const remind = (text: string, delayKey: string): ReturnType<Client["publish"]> => client.publish("q", bytes(text), { ...LATER, delayKey });
  const receipts = [await remind("old", "a"), await remind("new", "a"), await remind("by key", "b"), await remind("by id", "c")];
  assert.deepEqual(receipts.map(({ replaced }) => replaced), [false, true, false, false]);
  assert.deepEqual([await client.cancel("q", "b"), await client.cancel("q", "b")], [true, false]);
  assert.equal(await client.cancelById("q", receipts[3]?.id ?? ""), true);
  assert.deepEqual(await fetched(client), []);
  assert.equal(broker.makeDue("q"), 1);
  assert.equal(await client.cancel("q", "a"), false);
  assert.deepEqual(await fetched(client), ["new"]);
});

test("a_cancel_waits_for_publishes_that_nobody_has_awaited", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial, publishWindow: 1 });
  const keyed = (delayKey: string): { payload: Uint8Array; options: PublishOptions } => ({ payload: bytes("a"), options: { ...LATER, delayKey } });
  const published = [
    client.publishAll("q", ["a", "b", "c"].map(keyed)),
    client.publishAtomic("q", [keyed("d")]),
    client.publish("q", bytes("a"), keyed("e").options),
  ];
  assert.deepEqual(await Promise.all(["e", "c", "d"].map((key) => client.cancel("q", key))), [true, true, true]);
  await Promise.all(published);
});

test("a_worker_is_adaptive_unless_it_has_a_prefetch_or_batches", async () => {
  const broker = await ScriptedBroker.listen();
  const [client, peer] = await Promise.all([connectClient(broker.address, { reconnect: { attempts: 0 }, logger: { warn() {} } }), broker.accept()]);
  const nothing = (): void => {};
  const worker = new Worker({ client }).handle("a", nothing).handle("b", nothing, { prefetch: 8 }).handleBatch("c", nothing);
  const ended = worker.run().catch(nothing);
  for (const adaptive of [true, false, false]) {
    assert.equal((await peer.expect(Opcode.Consume, ConsumeSchema)).message.adaptive, adaptive);
  }
  await broker.close();
  await ended;
});

test("options_that_would_be_ignored_or_misread_are_refused", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const queue = makeQueue(client, StringValueSchema, { queue: "q", version: 0, fingerprint: "" });
  const cases: [object, RegExp][] = [
    [{ delay: 60_000 }, /no option `delay`; did you mean `delayMs`/],
    [{ idempotency_key: "k" }, /did you mean `idempotencyKey`/],
    [{ retryKeys: true }, /no option `retryKeys`; remove it/],
    [{ idempotencyKey: { id: 1 } }, /idempotency key is an object/],
    [{ orderingKey: ["a"] }, /ordering key is an object/],
    [{ idempotencyKey: "" }, /idempotency key is empty/],
  ];
  for (const [options, expected] of cases) {
    await assert.rejects(queue.publish({}, options), expected);
    await assert.rejects(queue.submit({}, options), expected);
    await assert.rejects(queue.publishAll([{}, {}], options), expected);
    await assert.rejects(queue.publishAll([[{}, options]]), expected);
    await assert.rejects(queue.publishAtomic([{}, {}], options), expected);
    await assert.rejects(queue.publishParts([{}], { queue, message: {} }, { ...options, delayKey: "d", deadlineMs: 1 }), expected);
  }
  const { ready, delayed } = await queue.counts();
  assert.deepEqual([ready, delayed], [0, 0]);

  const typo: object = { timeout: 1 };
  assert.throws(() => queue.consume(typo), /no option `timeout`/);
  await assert.rejects(new Worker({ client }).handle(queue, () => {}, typo).run(), /no option `timeout`/);
  await assert.rejects(queue.fetch(typo), /no option `timeout`/);
  await assert.rejects(client.call("q", new Uint8Array(), typo), /no option `timeout`/);
});
