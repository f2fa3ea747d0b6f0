// A finished job, call or publish leaves nothing behind, whatever its outcome.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import type { Delivery, Subscription } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { DeliverSchema, PublishAckSchema } from "../src/wire_broker_pb.js";
import {
  CallResponseSchema,
  CallSchema,
  CancelSchema,
  ConsumeAckSchema,
  ConsumeSchema,
  ErrorSchema,
  PublishSchema,
  RecallSchema,
  SettleSchema,
} from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { Mailbox, type Peer } from "./support/broker.js";
import { test } from "./support/patience.js";
import { type Scene, leaseId, scene } from "./support/scene.js";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as (options?: { type: "minor" }) => void;

/** How a handler ends. The payload of a job or a call is its outcome. */
const SUCCEEDS = 1;
const FAILS = 2;
const WAITS_FOR_ITS_SIGNAL = 3;

type Queue = "plain" | "timed" | "batch" | "calls";

/** A client with every kind of handler, and the objects of its work that must be collected. */
class Service {
  readonly shutdown = new AbortController();
  readonly #scene: Scene;
  readonly #objects: { kind: string; object: WeakRef<object> }[] = [];
  readonly #subscriptions = new Map<string, number>();
  /** Receives a value when a handler begins to wait for its signal, and when it stops. */
  readonly #waits = new Mailbox<void>();
  #peer: Peer;
  #seq = 0;

  constructor(scene: Scene) {
    this.#scene = scene;
    this.#peer = scene.peer;
  }

  async start(): Promise<void> {
    const { client } = this.#scene;
    const job = (message: Delivery<Uint8Array>, { signal }: { signal: AbortSignal }) =>
      this.#act(this.#watch("message", message).payload, signal);
    const worker = new Worker({ client })
      .handle("plain", job)
      .handle("timed", job, { timeoutMs: 10 })
      .handleBatch("batch", ([first], context) => job(first ?? assert.fail(), context), {
        messages: 1,
      });
    worker.run().catch(() => {});
    client.serve("calls", (request, context) =>
      this.#act(request, this.#watch("call", context).signal),
    );
    await this.#openSubscriptions();
  }

  /** Returns the kinds of the watched objects that the garbage collector cannot free. */
  async alive(): Promise<string[]> {
    // A weak reference keeps its object until the current task ends.
    for (let round = 0; round < 3; round += 1) {
      await nextTurn();
      collectGarbage();
    }
    return this.#objects.filter(({ object }) => object.deref()).map(({ kind }) => kind);
  }

  async runJobs(): Promise<void> {
    for (const queue of ["plain", "batch"] as const) {
      this.#deliver(queue, SUCCEEDS);
      await this.#peer.expect(Opcode.Ack, SettleSchema);
      this.#deliver(queue, FAILS);
      await this.#peer.expect(Opcode.Nack, SettleSchema);

      const leaseIds = [this.#deliver(queue, WAITS_FOR_ITS_SIGNAL)];
      await this.#waits.take();
      this.#peer.send(Opcode.Recall, RecallSchema, { leaseIds, ended: "dropped", cancel: true });
      await this.#waits.take();
    }

    this.#deliver("timed", WAITS_FOR_ITS_SIGNAL);
    await this.#peer.expect(Opcode.Nack, SettleSchema);
    await Promise.all([this.#waits.take(), this.#waits.take()]);
  }

  async answerCalls(): Promise<void> {
    const subscription = this.#subscriptions.get("calls") ?? assert.fail();
    for (const outcome of [SUCCEEDS, FAILS, WAITS_FOR_ITS_SIGNAL]) {
      const timeoutMs = outcome === WAITS_FOR_ITS_SIGNAL ? 10n : 60_000n;
      const payload = Uint8Array.of(outcome);
      this.#peer.send(Opcode.Call, CallSchema, { subscription, payload, timeoutMs });
      await this.#peer.expect(Opcode.CallResponse, CallResponseSchema);
    }
    await Promise.all([this.#waits.take(), this.#waits.take()]);
  }

  async makeRequests(): Promise<void> {
    const stored = await this.#request();
    this.#confirm(stored.publishId);
    this.#peer.send(Opcode.CallResponse, CallResponseSchema, {}, stored.callId);
    assert.deepEqual(await stored.results, ["fulfilled", "fulfilled"]);

    const refused = await this.#request();
    const error = { code: 1001, name: "invalid-argument" };
    this.#peer.send(Opcode.Error, ErrorSchema, error, refused.publishId);
    this.#peer.send(Opcode.Error, ErrorSchema, { code: 2003, name: "timeout" }, refused.callId);
    assert.deepEqual(await refused.results, ["rejected", "rejected"]);

    const cancelled = await this.#request();
    cancelled.controller.abort();
    assert.deepEqual(await cancelled.results, ["rejected", "rejected"]);
    await this.#peer.expect(Opcode.Cancel, CancelSchema);
    this.#confirm(cancelled.publishId);
  }

  /** Drops the connection in the middle of a job, a call and a publish. */
  async reconnect(): Promise<void> {
    const lost = await this.#request();
    this.#deliver("timed", WAITS_FOR_ITS_SIGNAL);
    await this.#waits.take();
    this.#peer.destroy();
    assert.deepEqual(await lost.results, ["rejected", "rejected"]);
    await this.#waits.take();

    this.#peer = await this.#scene.broker.accept();
    await this.#openSubscriptions();
  }

  async #act(payload: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    this.#watch("handler's signal", signal);
    if (payload[0] === WAITS_FOR_ITS_SIGNAL) {
      this.#waits.put();
      await once(signal, "abort");
      this.#waits.put();
    }
    if (payload[0] !== SUCCEEDS) {
      throw this.#watch("error", new Error("the storage is down"));
    }
    return payload;
  }

  /** Publishes and calls, as a web server does for one request. */
  async #request() {
    const { client } = this.#scene;
    const controller = new AbortController();
    const combined = AbortSignal.any([controller.signal, this.shutdown.signal]);
    const options = this.#watch("options", { signal: this.#watch("combined signal", combined) });
    const payload = this.#watch("payload", new Uint8Array(100));
    const contract = this.#watch("contract", new Uint8Array(32));

    const published = client.publish("orders", payload, options, contract);
    const publishId = (await this.#peer.expect(Opcode.Publish, PublishSchema)).id;
    const called = client.call("prices", payload, options);
    const callId = (await this.#peer.expect(Opcode.Call, CallSchema)).id;
    const results = Promise.allSettled([published, called]).then((all) =>
      all.map(({ status }) => status),
    );
    return { controller, publishId, callId, results };
  }

  #confirm(id: number): void {
    const results = [{ id: new Uint8Array(16), seq: 0n }];
    this.#peer.send(Opcode.PublishAck, PublishAckSchema, { results, durability: 1 }, id);
  }

  /** Delivers a job, and returns the id of its lease. */
  #deliver(queue: Queue, outcome: number): Uint8Array {
    this.#seq += 1;
    const message = {
      leaseId: leaseId(this.#seq),
      seq: BigInt(this.#seq),
      id: new Uint8Array(16),
      attempt: 1,
      leaseMs: 600_000n,
      payload: Uint8Array.of(outcome),
    };
    const subscription = this.#subscriptions.get(queue) ?? assert.fail();
    this.#peer.send(Opcode.Message, DeliverSchema, { subscription, messages: [message] });
    return message.leaseId;
  }

  async #openSubscriptions(): Promise<void> {
    for (let count = 0; count < 4; count += 1) {
      const { queue, subscription } = await acceptConsume(this.#peer);
      this.#subscriptions.set(queue, subscription);
    }
  }

  #watch<T extends object>(kind: string, object: T): T {
    this.#objects.push({ kind, object: new WeakRef(object) });
    return object;
  }
}

async function acceptConsume(peer: Peer): Promise<{ queue: string; subscription: number }> {
  const { id, message } = await peer.expect(Opcode.Consume, ConsumeSchema);
  const ack = { subscription: message.subscription, group: "default" };
  peer.send(Opcode.ConsumeAck, ConsumeAckSchema, ack, id);
  return message;
}

test("no_outcome_of_a_job_a_call_or_a_publish_leaves_anything_behind", async (t) => {
  const service = new Service(await scene(t));
  await service.start();
  for (let round = 0; round < 5; round += 1) {
    await service.makeRequests();
    await service.reconnect();
    await service.runJobs();
    await service.answerCalls();
  }
  assert.deepEqual(await service.alive(), []);
});

test("a_shared_signal_has_no_listener_after_its_publishes_have_failed", async (t) => {
  const { client, broker } = await scene(t, {
    publishWindow: 1,
    reconnect: { attempts: 0 },
  });
  const { signal } = new AbortController();
  // The second one waits for room in the window.
  const publishes = [1, 2].map(() => client.publish("orders", new Uint8Array(1), { signal }));
  const results = Promise.allSettled(publishes);
  assert.equal(getEventListeners(signal, "abort").length, 1);

  await broker.close();
  await results;
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

/** Subscribes, and lets `count` large messages wait until they are in the old generation. */
async function withOldMessages<T>(
  { client, peer }: Scene,
  count: number,
  leaseMs: bigint,
  decode: () => T,
): Promise<Subscription<T>> {
  const consumer = client.consume("reports", {}, new Uint8Array(0), decode);
  const { subscription } = await acceptConsume(peer);
  const messages = Array.from({ length: 1 + count }, (_, seq) => ({
    leaseId: leaseId(seq),
    seq: BigInt(seq),
    id: new Uint8Array(16),
    attempt: 1,
    leaseMs,
    payload: new Uint8Array(10_000),
  }));
  peer.send(Opcode.Message, DeliverSchema, { subscription, messages });
  (await consumer.next()).value?.ack();
  await peer.expect(Opcode.Ack, SettleSchema);
  for (let round = 0; round < 3; round += 1) {
    collectGarbage();
  }
  return consumer;
}

test("a_minor_collection_frees_the_bodies_of_large_messages_that_have_waited", async (t) => {
  const count = 60;
  // A body takes at least 40 kB.
  const decode = () => new Array<number>(10_000).fill(0);
  const consumer = await withOldMessages(await scene(t), count, 600_000n, decode);

  const before = process.memoryUsage().heapUsed;
  for (let left = count; left > 0; left -= 1) {
    const message = (await consumer.next()).value ?? assert.fail();
    assert.equal(message.body.length, 10_000);
    message.ack();
  }
  collectGarbage({ type: "minor" });
  const kept = process.memoryUsage().heapUsed - before;
  assert(kept < count * 30_000, `${kept} bytes are kept for ${count} messages`);
});

test("a_large_message_that_was_renewed_while_it_waited_keeps_its_lease", async (t) => {
  const stage = await scene(t);
  const consumer = await withOldMessages(stage, 1, 18_000n, () => undefined);
  await stage.peer.expect(Opcode.ExtendVisibility, SettleSchema);

  const message = (await consumer.next()).value ?? assert.fail();
  for (let round = 0; round < 3; round += 1) {
    collectGarbage();
    await nextTurn();
  }
  assert(message.held);
});
