// Handlers that block, hang, fail and leave things behind, and what the client says about it.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { type ConnectOptions, connectClient } from "../src/index.js";
import { Log } from "../src/log.js";
import * as Opcode from "../src/opcode.js";
import { TestBroker } from "../src/testing.js";
import { DeliverSchema, PublishAckSchema } from "../src/wire_broker_pb.js";
import { ConsumeAckSchema, ConsumeSchema, PublishSchema, RecallSchema, SettleSchema } from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { block } from "./support/block.js";
import { Mailbox, ScriptedBroker } from "./support/broker.js";
import { agree, bytes, deliver, numbersOf } from "./support/consumer.js";
import { test } from "./support/patience.js";
import { leaseId, scene } from "./support/scene.js";

class Lines extends Mailbox<string> {
  warn(line: string): void {
    this.put(line);
  }

  /** The next line with the text. */
  async until(text: string): Promise<string> {
    const line = await this.take(`the client logs "${text}"`);
    return line.includes(text) ? line : this.until(text);
  }
}

async function inMemory(t: TestContext, options: ConnectOptions = {}) {
  const [broker, logger] = [new TestBroker(), new Lines()];
  const client = await connectClient("test", { dial: broker.dial, logger, graceMs: 0, ...options });
  t.after(() => client.close());
  const handled = async (text: string) => broker.handled("q", await client.publish("q", bytes(text)));
  return { broker, client, logger, handled };
}

test("what_a_handler_enters_reaches_no_other_message_or_call", async (t) => {
  const { client, handled } = await inMemory(t);
  const tenant = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const handler = async (): Promise<Uint8Array> => {
    seen.push(tenant.getStore());
    tenant.enterWith("ada");
    await undefined;
    tenant.enterWith("bob");
    return bytes("");
  };
  void client.consume("q").forEach(async () => void (await handler()));
  await client.serve("calls", handler).ready;
  await Promise.all(["a", "b", "c"].map(handled));
  await Promise.all(["a", "b", "c"].map((text) => client.call("calls", bytes(text))));
  assert.deepEqual(seen, Array.from({ length: 6 }));
});

test("the_event_loop_goes_round_between_the_blocking_handlers_of_all_queues", async (t) => {
  const { client, peer } = await scene(t);
  const order = new Mailbox<string>();
  const handler = (): void => {
    order.put("handler");
    setTimeout(() => order.put("timer"), 0);
    block(5);
  };
  const worker = new Worker({ client }).handle("a", handler, { concurrency: 4 }).handleBatch("b", handler, { messages: 1, concurrency: 4 });
  worker.run().catch(() => {});
  const subscriptions = [await agree(peer), await agree(peer)];
  subscriptions.forEach(({ subscription }) => deliver(peer, subscription, [1, 2, 3]));
  for (let at = 0; at < 6; at += 1) {
    assert.deepEqual([await order.take(), await order.take()], ["handler", "timer"]);
  }
});

test("memory_stays_flat_over_a_backlog", async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const { client, peer } = await scene(t);
  const [handled, next] = [[] as WeakRef<object>[], new Mailbox<void>()];
  void client.consume("q", { timeoutMs: 3_600_000 }).forEach((message, { signal }) => {
    handled.push(new WeakRef(message), new WeakRef(signal));
    return next.take();
  });
  const { subscription } = await agree(peer);
  deliver(peer, subscription, Array.from({ length: 32 }, (_, at) => at), 3_600_000);
  for (let number = 32; number < 500; number += 1) {
    deliver(peer, subscription, [number], 3_600_000);
    next.put();
    await peer.expect(Opcode.Ack, SettleSchema);
  }
  collect();
  assert.ok(handled.filter((weak) => weak.deref() !== undefined).length < 64);
  client.close().catch(() => {});
});

test("an_error_is_nacked_with_its_type_and_logged_once_with_its_stack", async (t) => {
  class ConnectionError extends Error {}
  const { client, logger, handled } = await inMemory(t);
  const done = client.consume("q").forEach(({ attempt }) => {
    throw new ConnectionError(`refused ${attempt}\nqwerq: forged`);
  });
  assert.equal((await handled("secret")).failures[0]?.reason, "ConnectionError: refused 1\nqwerq: forged");
  await client.close();
  await done;
  assert.match(await logger.take(), /^qwerq: a handler failed \(queue q, message \w+, attempt 1\): ConnectionError: refused 1\\nqwerq: forged\n +at .*handlers\.test/);
  assert.match(await logger.until("more like it"), /^qwerq: a handler failed/);
});

test("the_table_of_folded_lines_is_bounded", () => {
  const lines = new Lines();
  const log = new Log(lines);
  for (let length = 0; length < 1_000; length += 1) {
    log.warn("a handler failed", { why: "x".repeat(length) });
  }
  log.flush();
  assert.ok(lines.size < 300, `${lines.size} lines`);
});

test("handlers_that_ignore_their_timeout_are_abandoned_up_to_a_limit", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger }, { heartbeatMs: 60_000 });
  const hanging: (() => void)[] = [];
  const worker = new Worker({ client }).handleBatch("q", () => new Promise((resolve) => hanging.push(resolve)), { messages: 1, timeoutMs: 1 });
  worker.run().catch(() => {});
  const { subscription } = await agree(peer);
  for (let number = 0; number <= 100; number += 1) {
    deliver(peer, subscription, [number], 3_600_000);
    assert.equal((await peer.expect(Opcode.Nack, SettleSchema)).message.reason, "the handler did not finish within its timeout of 1 ms");
  }
  await logger.until("no message is taken");
  deliver(peer, subscription, [200], 3_600_000);
  await logger.until("a handler is stuck");
  assert.equal(hanging.length, 101);
  hanging[7]?.();
  assert.deepEqual(numbersOf((await peer.expect(Opcode.Nack, SettleSchema)).message.leaseIds), [200]);
});

test("a_handler_whose_connection_is_lost_is_still_cancelled_after_max_lease", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger, maxLeaseMs: 0 });
  const reasons = new Mailbox<string>();
  void client.consume("q").forEach(async (message, { signal }) => {
    void message.extend(300);
    await once(signal, "abort");
    reasons.put(String(signal.reason));
  });
  deliver(peer, (await agree(peer)).subscription, [1]);
  await peer.expect(Opcode.ExtendVisibility, SettleSchema);
  peer.destroy();
  assert.match(await reasons.take(), /the lease ran out after max_lease/);
});

test("what_waits_behind_a_batch_is_given_back_when_the_broker_recalls_it", async (t) => {
  const { client, peer } = await scene(t);
  const [batches, next] = [new Mailbox<bigint[]>(), new Mailbox<void>()];
  const handler = (messages: readonly { seq: bigint }[]): Promise<void> => {
    batches.put(messages.map(({ seq }) => seq));
    return next.take();
  };
  new Worker({ client }).handleBatch("q", handler, { messages: 2, waitMs: 0 }).run().catch(() => {});
  const { subscription } = await agree(peer);
  deliver(peer, subscription, [1], 3_600_000);
  assert.deepEqual(await batches.take(), [1n]);
  deliver(peer, subscription, [2, 3, 4], 3_600_000);
  peer.send(Opcode.Recall, RecallSchema, { leaseIds: [1, 2, 3, 9].map(leaseId) });
  assert.deepEqual(numbersOf((await peer.expect(Opcode.Release, SettleSchema)).message.leaseIds), [2, 3]);
  next.put();
  assert.deepEqual(await batches.take(), [4n]);
  next.put();
});

test("a_process_that_exits_writes_its_acks_and_says_what_is_not_finished", async (t) => {
  const broker = await ScriptedBroker.listen();
  t.after(() => broker.close());
  const program = `
    import { connectClient } from "${new URL("../src/index.js", import.meta.url)}";
    const messages = (await connectClient("${broker.address}")).consume("q");
    const [first] = [await messages.next(), await messages.next()];
    first.value.ack();
    process.exit(0);`;
  const ended = promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
  const peer = await broker.accept();
  deliver(peer, (await agree(peer)).subscription, [1, 2], 3_600_000);
  assert.deepEqual(numbersOf((await peer.expect(Opcode.Ack, SettleSchema)).message.leaseIds), [1]);
  assert.match((await ended).stderr, /the process exits while it works: 1 /);
});

test("a_time_limit_must_be_above_0", async (t) => {
  const { client } = await inMemory(t);
  assert.throws(() => new Worker({ client }).handle("q", () => {}, { timeoutMs: Number.NaN }), { code: "invalid-argument" });
  assert.throws(() => client.consume("q", { timeoutMs: 0 }), { code: "invalid-argument" });
});

test("a_blocked_event_loop_is_measured_against_leases", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger });
  void client.consume("orders").forEach(() => block(150));
  deliver(peer, (await agree(peer)).subscription, [1], 100);
  assert.match(await logger.until("a lease is lost"), /blocked for .* the queue orders lasts 0.1 s/);
});

test("a_blocked_event_loop_is_measured_against_heartbeats", async (t) => {
  const logger = new Lines();
  await scene(t, { logger }, { heartbeatMs: 500 });
  block(1_100);
  assert.match(await logger.until("the event loop was blocked"), /the broker ends the connection and its leases after 1 s/);
});

test("a_client_says_why_a_publish_waits_and_that_its_contract_is_unknown", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger }, { heartbeatMs: 60_000 });
  const published = client.publish("q", bytes("a"));
  const { id } = await peer.expect(Opcode.Publish, PublishSchema);
  await logger.until("a publish has waited 5 s");
  peer.send(Opcode.PublishAck, PublishAckSchema, { results: [{ id: new Uint8Array(16) }], contractUnknown: true }, id);
  await Promise.all([published, logger.until("does not know the contract")]);
});

test("a_consumer_says_that_its_contract_is_unknown", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger });
  client.consume("orders");
  const { id, message } = await peer.expect(Opcode.Consume, ConsumeSchema);
  peer.send(Opcode.ConsumeAck, ConsumeAckSchema, { subscription: message.subscription, group: "default", contractUnknown: true }, id);
  assert.match(await logger.until("does not know the contract"), /queue orders.*qwer-q apply/);
});

test("tls_names_the_server_and_a_client_says_why_it_cannot_connect", async (t) => {
  const hellos = new Mailbox<string>();
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", (hello) => {
      hellos.put(hello.toString("latin1"));
      socket.destroy();
    });
  });
  await once(server.listen(0, "localhost"), "listening");
  t.after(() => server.close());
  const [logger, stop] = [new Lines(), new AbortController()];
  const connecting = connectClient(`qwerqs://localhost:${(server.address() as AddressInfo).port}`, { logger, waitMs: 60_000, signal: stop.signal });
  assert.match(await hellos.take(), /localhost/);
  assert.match(await logger.until("cannot connect"), /qwerqs:\/\/localhost/);
  stop.abort();
  await assert.rejects(connecting);
});

test("a_synchronous_handler_without_a_group_is_not_warned_of_overlapping_keys", async (t) => {
  const logger = new Lines();
  const { client, peer } = await scene(t, { logger });
  const handled = new Mailbox<string>();
  const worker = new Worker({ client }, { concurrency: 4 });
  worker.handle("events", () => handled.put("handled"), { broadcast: true });
  worker.run().catch(() => {});
  const { subscription } = await agree(peer, "");
  await worker.ready;

  const messages = [0n, 1n, 2n].map((seq) => ({ seq, id: new Uint8Array(16), orderingKey: "k" }));
  peer.send(Opcode.Message, DeliverSchema, { subscription, messages });
  for (let left = messages.length; left > 0; left -= 1) {
    await handled.take();
  }
  await new Promise((resolve) => setImmediate(resolve));
  logger.put("the end");
  assert.equal(await logger.take(), "the end");
});
