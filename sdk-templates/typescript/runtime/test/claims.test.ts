// Settlements and shutdown while disconnected. The cases in sdk-templates/suite cover the claims.

import assert from "node:assert/strict";
import type { TestContext } from "node:test";

import { Backoff } from "../src/backoff.js";
import { Worker } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { RecentSettlements } from "../src/recent_settlements.js";
import { DeliverSchema } from "../src/wire_broker_pb.js";
import { ConsumeAckSchema, ConsumeSchema, SettleSchema, SettledSchema } from "../src/wire_pb.js";
import { Mailbox, type Peer } from "./support/broker.js";
import { test } from "./support/patience.js";
import { leaseId, scene } from "./support/scene.js";

async function deliver(peer: Peer): Promise<void> {
  const { id, message } = await peer.expect(Opcode.Consume, ConsumeSchema);
  const { subscription } = message;
  peer.send(Opcode.ConsumeAck, ConsumeAckSchema, { subscription, group: "default" }, id);
  const messages = [{ leaseId: leaseId(1), leaseMs: 600_000n }];
  peer.send(Opcode.Message, DeliverSchema, { subscription, messages });
}

/** Takes a message and loses the connection. The next one waits for its HELLO_ACK. */
async function offline(context: TestContext) {
  const logged: unknown[] = [];
  const logger = { warn: (...line: unknown[]) => void logged.push(line) };
  const { broker, client, peer } = await scene(context, { logger });
  const [{ value: message }] = await Promise.all([client.consume("orders").next(), deliver(peer)]);
  peer.destroy();
  const next = await broker.peers.take();
  assert.ok(message?.held);
  return { broker, client, logged, message, next };
}

/** Expects a frame about leases, confirms it if asked to, and returns its `claim`. */
async function claimOf(peer: Peer, opcode: number): Promise<number | undefined> {
  const { id, message } = await peer.expect(opcode, SettleSchema);
  if (message.confirm) {
    peer.send(Opcode.Settled, SettledSchema, {}, id);
  }
  return message.claim;
}

test("close_waits_for_an_ack_that_was_made_offline", async (context) => {
  const { client, message, next } = await offline(context);
  const done = Promise.all([message.ackConfirmed(), client.close()]);
  await next.hello();
  assert.equal(await claimOf(next, Opcode.Ack), 0);
  await done;
});

test("close_reports_an_ack_that_no_broker_has_received", async (context) => {
  const { client, logged, message } = await offline(context);
  const acked = message.ackConfirmed();
  await Promise.all([client.close(), assert.rejects(acked, { code: "stale-lease" })]);
  assert.match(JSON.stringify(logged), /the last settlements were not sent/);
});

test("a_long_outage_fails_a_confirmation_but_keeps_its_ack", async (context) => {
  const { broker, message, next } = await offline(context);
  const acked = message.ackConfirmed();
  const now = performance.now.bind(performance);
  context.mock.method(performance, "now", () => now() + 10_000);
  next.destroy();
  await assert.rejects(acked, { code: "stale-lease" });
  assert.equal(await claimOf(await broker.accept(), Opcode.Ack), 0);
});

test("an_extend_follows_the_claim", async (context) => {
  const { message, next } = await offline(context);
  const extended = message.extend(900_000);
  await next.hello();
  assert.equal(await claimOf(next, Opcode.ExtendVisibility), 1);
  assert.equal(await claimOf(next, Opcode.ExtendVisibility), undefined);
  await extended;
});

/** Stops a worker whose handler returns after the connection is lost. */
async function stopOffline(context: TestContext) {
  const { broker, client, peer } = await scene(context, { graceMs: 60_000 });
  const begun = new Mailbox<() => void>();
  const worker = new Worker({ client });
  const running = worker.handle("orders", () => new Promise<void>((end) => begun.put(end))).run();
  await deliver(peer);
  const finish = await begun.take();
  peer.destroy();
  const next = await broker.peers.take();

  void worker.stop();
  finish();
  return { next, running };
}

test("a_worker_stops_without_an_error_if_the_broker_stays_down", async (context) => {
  const { running } = await stopOffline(context);
  await assert.doesNotReject(running);
});

test("a_worker_that_stops_offline_has_its_last_ack_confirmed", async (context) => {
  const { next, running } = await stopOffline(context);
  await next.hello();
  assert.equal(await claimOf(next, Opcode.Ack), 0);
  await claimOf(next, Opcode.Ack);
  await running;
});

test("recent_settlements_are_bounded", () => {
  const recent = new RecentSettlements();
  for (const [bytes, leases, kept] of [
    [100, 1024, 4],
    [400_000, 1, 2],
  ] as const) {
    for (let count = 0; count < 10; count += 1) {
      recent.add(Opcode.Ack, new Uint8Array(bytes), leases);
    }
    assert.equal(recent.frames().length, kept);
  }
});

test("a_handover_is_followed_at_once_but_not_in_a_loop", () => {
  const backoff = new Backoff();
  const waits = [10, 10, 10, 2_000].map((lastedMs) => {
    backoff.lasted(lastedMs);
    backoff.hurry(false);
    return backoff.extra();
  });
  assert.deepEqual(waits, [0, undefined, undefined, 0]);
});
