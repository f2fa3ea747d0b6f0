// Status, progress, results, unique keys and parts: with failing brokers, and with the broker for tests. tests/clients has the real one.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { create } from "@bufbuild/protobuf";
import { Int32ValueSchema, StringValueSchema } from "@bufbuild/protobuf/wkt";

import { connectClient, makeQueue, makeResultQueue } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { type Progress, throttled } from "../src/progress.js";
import { TestBroker } from "../src/testing.js";
import { PublishAckSchema } from "../src/wire_broker_pb.js";
import { MessageStatusResponseSchema, MessageStatusSchema, PublishSchema } from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { Mailbox } from "./support/broker.js";
import { test } from "./support/patience.js";
import { scene } from "./support/scene.js";

const ID = "01M8RVQ2PX0000000000000000";
const BYTE = Uint8Array.of(1);
const CONTRACT = { queue: "q", version: 0, fingerprint: "" };

test("a_wait_goes_on_after_a_lost_connection", async (t) => {
  const { broker, client, peer } = await scene(t);
  const waiting = client.wait("q", ID, Infinity, { group: "g" });
  const first = await peer.expect(Opcode.MessageStatus, MessageStatusSchema);
  assert.deepEqual([first.message.waits, first.message.group], [true, "g"]);
  peer.send(Opcode.MessageStatusResponse, MessageStatusResponseSchema, { state: "in-flight" }, first.id);
  await peer.expect(Opcode.MessageStatus, MessageStatusSchema);
  peer.destroy();
  const next = await broker.accept();
  const { id } = await next.expect(Opcode.MessageStatus, MessageStatusSchema);
  next.send(Opcode.MessageStatusResponse, MessageStatusResponseSchema, { state: "finished", result: BYTE }, id);
  assert.deepEqual([...((await waiting) ?? [])], [1]);
});

test("a_wait_ends_at_its_timeout_though_the_broker_is_silent", async (t) => {
  const { client } = await scene(t);
  await assert.rejects(client.wait("q", ID, 1), { code: "timeout", message: /has not finished within 1 ms/ });
  await assert.rejects(client.wait("q", ID, Number.NaN), { code: "invalid-argument" });
});

test("a_wait_follows_a_publish_that_nobody_has_awaited_and_ends_by_its_signal_or_with_its_client", async () => {
  const client = await connectClient("test", { dial: new TestBroker().dial });
  void client.publish("q", BYTE, { id: ID });
  const stop = new AbortController();
  const cancelled = assert.rejects(client.wait("q", ID, Infinity, { signal: stop.signal }), /enough/);
  const closed = assert.rejects(client.wait("q", ID, Infinity), { code: "closed" });
  await sleep(1);
  stop.abort(new Error("enough"));
  await cancelled;
  await client.close();
  await closed;
});

test("a_node_of_a_cluster_tells_the_duplicate_of_a_unique_key", async (t) => {
  const { client, peer } = await scene(t, {}, { features: ["cluster"] });
  const published = client.publish("q", BYTE, { uniqueKey: "k" });
  const { id } = await peer.expect(Opcode.Publish, PublishSchema);
  peer.send(Opcode.PublishAck, PublishAckSchema, { results: [{ duplicate: true }] }, id);
  assert.equal((await published).duplicate, true);
});

test("few_reports_leave_and_the_last_one_is_among_them", async () => {
  const sent = new Mailbox<Progress>();
  const { report } = throttled((progress) => sent.put(progress));
  const began = performance.now();
  report(Number.NaN, "");
  for (let step = 0; step < 10_000; step += 1) {
    report(step / 100, "");
  }
  report(101, "ä".repeat(200));
  assert(sent.size <= 1 + (performance.now() - began) / 250);
  // The timer of a report keeps no process alive.
  const alive = setInterval(() => {}, 1_000);
  let last = await sent.take();
  assert.equal(last.percent, 0);
  while (last.text === "") {
    last = await sent.take();
  }
  clearInterval(alive);
  assert.deepEqual(last, { percent: 100, text: "ä".repeat(128) });
});

test("the_broker_for_tests_has_status_progress_and_results", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, logger: { warn() {} } });
  const queue = makeResultQueue(client, StringValueSchema, Int32ValueSchema, CONTRACT);
  const sent = await queue.publishAll([{ value: "abc" }, { value: "" }]);
  const seen: unknown[] = [];
  void queue.process(async (message) => {
    message.progress(40, "counting");
    const { state, attempt, progress } = await queue.status(message.id);
    seen.push([state, attempt, progress]);
    message.progress(100);
    return { value: message.body.value.length };
  }, { concurrency: 2 });
  assert.deepEqual(await Promise.all(sent.map(async ({ id }) => (await queue.wait(id, Infinity))?.value)), [3, 0]);
  assert.deepEqual(seen[0], ["in-flight", 1, { percent: 40, text: "counting" }]);
  assert.deepEqual((await broker.handled("q", sent[0] ?? { id: "" })).progress, [{ percent: 40, text: "counting" }, { percent: 100, text: "" }]);
  await assert.rejects(queue.wait(ID, Infinity), { code: "message-not-found" });
});

test("a_result_that_cannot_be_sent_is_never_dropped_unsaid", async () => {
  const lines: string[] = [];
  await using client = await connectClient("test", { dial: new TestBroker().dial, logger: { warn: (line) => lines.push(line) } });
  const queue = makeResultQueue(client, StringValueSchema, StringValueSchema, CONTRACT);
  const results: Record<string, unknown> = { number: 7, list: [], other: create(Int32ValueSchema), large: { value: "x".repeat(65_536) }, half: { value: "\ud800" } };
  void queue.process((message) => {
    if (message.body.value === "settled") {
      message.ack();
    }
    return (results[message.body.value] ?? {}) as object;
  });
  for (const value of Object.keys(results)) {
    const { id } = await queue.publish({ value });
    await assert.rejects(queue.wait(id, Infinity), { code: "message-failed", message: /the result cannot be sent/ }, value);
    assert.equal((await queue.status(id)).attempt, 1);
  }
  assert.equal(await queue.wait((await queue.publish({ value: "settled" })).id, Infinity), undefined);
  assert.match(lines.join("\n"), /a result is not confirmed .*: the message was settled/);
});

test("handle_sends_a_value_that_fits_the_result_and_ignores_any_other", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  const queue = makeResultQueue(client, StringValueSchema, StringValueSchema, CONTRACT);
  const returned: Record<string, unknown> = {
    object: { value: "object" },
    message: create(StringValueSchema, { value: "message" }),
    otherKeys: { value: "a", rows: 1 },
    otherValue: { value: {} },
    otherType: create(Int32ValueSchema, { value: 1 }),
    number: 1,
  };
  const worker = new Worker({ client }).handle(queue, ({ body }) => returned[body.value]);
  const running = worker.run();
  for (const value of Object.keys(returned)) {
    const result = await queue.wait((await queue.publish({ value })).id, Infinity);
    assert.equal(result?.value, ["object", "message"].includes(value) ? value : undefined);
  }
  await worker.stop();
  await running;
});

test("the_broker_for_tests_has_unique_keys_and_parts", async () => {
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial });
  const isDuplicate = async (): Promise<boolean> => (await client.publish("u", BYTE, { uniqueKey: "k" })).duplicate;
  assert.deepEqual([await isDuplicate(), await isDuplicate()], [false, true]);
  (await client.fetch("u"))[0]?.nack();
  assert.equal(await isDuplicate(), false);
  for (const wrong of [{ uniqueKey: "k", delayKey: "d" }, { maxDelayMs: 1 }, { parts: { count: 1 } }, { parts: { count: 0.5 } }, { uniqueKey: "k".repeat(1025) }]) {
    await assert.rejects(client.publish("u", BYTE, wrong), { code: "invalid-argument" });
  }

  const publish = (delayKey: string, count: number): Promise<unknown> =>
    client.publishParts("parts", Array(count).fill({ payload: BYTE }), { queue: "q", payload: BYTE }, { delayKey, deadlineMs: 1, acceptFailures: true });
  const counts = async (): Promise<unknown[]> => (await client.fetch("q", { max: 9 })).map((message) => (message.ack(), message.parts));
  await publish("a", 2);
  await publish("a", 2);
  const [first, second, firstAgain] = await client.fetch("parts", { max: 3 });
  await Promise.all([first?.ackConfirmed(), firstAgain?.rejectConfirmed("no")]);
  assert.deepEqual(await counts(), []);
  await second?.rejectConfirmed("no");
  await publish("none", 0);
  await publish("late", 1);
  assert.equal(broker.makeDue("q"), 1);
  assert.deepEqual(await counts(), [
    { count: 2, acknowledged: 1, failed: 1, missing: 0 },
    { count: 0, acknowledged: 0, failed: 0, missing: 0 },
    { count: 1, acknowledged: 0, failed: 0, missing: 1 },
  ]);
});

test("process_refuses_a_contract_without_a_result", async () => {
  await using client = await connectClient("test", { dial: new TestBroker().dial });
  assert.throws(() => new Worker({ client }).process(makeQueue(client, StringValueSchema, CONTRACT) as never, () => {}), /has no result/);
});

test("a_failed_part_dead_letters_the_message_unless_it_accepts_failures", async () => {
  const cases = [
    [{}, true],
    [{ requireSuccess: true }, true],
    [{ requireSuccess: false }, false],
    [{ acceptFailures: true }, false],
  ] as const;
  for (const [choice, isDead] of cases) {
    const broker = new TestBroker();
    await using client = await connectClient("test", { dial: broker.dial });
    const options = { delayKey: "k", deadlineMs: 1, ...choice };
    const { waiting } = await client.publishParts("parts", [{ payload: BYTE }], { queue: "q", payload: BYTE }, options);
    await (await client.fetch("parts"))[0]?.rejectConfirmed("no");
    assert.equal(broker.makeDue("q"), 0);
    assert.equal((await client.status("q", waiting.id)).reason === "parts-failed", isDead);
    assert.equal((await client.fetch("q")).map((message) => message.ack()).length, isDead ? 0 : 1);
  }
});
