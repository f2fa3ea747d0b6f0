// After its workers have stopped, a client lets the process exit, and can still publish.

import assert from "node:assert/strict";

import { connectClient } from "../src/index.js";
import * as Opcode from "../src/opcode.js";
import { TestBroker } from "../src/testing.js";
import {
  PublishSchema,
  SettleSchema,
  SettledSchema,
  SubscriptionEndedSchema,
  UnsubscribeSchema,
} from "../src/wire_pb.js";
import { Worker } from "../src/worker.js";
import { Mailbox, type Peer } from "./support/broker.js";
import { agree, bytes } from "./support/consumer.js";
import { patiently, test } from "./support/patience.js";
import { scene } from "./support/scene.js";
import { ScriptedWebSocket } from "./support/websocket.js";

test("an_idle_websocket_is_closed_after_the_worker_and_reopened_for_a_publish", async (t) => {
  const server = await ScriptedWebSocket.listen();
  t.after(() => server.close());
  const accept = async (): Promise<Peer> => {
    const { peer } = await server.peers.take("the client connects");
    await peer.hello();
    return peer;
  };
  const [client, peer] = await Promise.all([
    connectClient(server.address, { reconnect: { attempts: 0 } }),
    accept(),
  ]);
  const worker = new Worker({ client }).handle("q", () => {});
  const running = worker.run();
  const { subscription } = await agree(peer);
  await worker.ready;

  void worker.stop();
  peer.send(
    Opcode.SubscriptionEnded,
    SubscriptionEndedSchema,
    { subscription },
    (await peer.expect(Opcode.Unsubscribe, UnsubscribeSchema)).id,
  );
  peer.send(Opcode.Settled, SettledSchema, {}, (await peer.expect(Opcode.Ack, SettleSchema)).id);
  await running;
  await patiently("the idle socket is closed", peer.ended);
  assert.equal(client.isConnected, true);

  const published = client.publish("q", bytes("a"));
  const second = await accept();
  await second.acceptPublish(7);
  assert.equal((await published).seq, 7n);
  await patiently("the socket is closed again", second.ended);
  await client.close();
  assert.equal(client.state, "closed");
});

for (const isWorkerClient of [true, false]) {
  test(`a_loop_${isWorkerClient ? "ends_with" : "outlives"}_the_last_worker_if_the_option_worker_is_${isWorkerClient}`, async (t) => {
    const client = await connectClient("test", {
      dial: new TestBroker().dial,
      worker: isWorkerClient,
    });
    t.after(() => client.close());
    const events = new Mailbox<string>();
    const loop = client.consume("audit").forEach(() => events.put("handled"));
    void loop.then(() => events.put("ended"));
    const workers = ["a", "b"].map((queue) => new Worker({ client }).handle(queue, () => {}));
    workers.forEach((worker) => void worker.run());

    const seen: string[] = [];
    for (const worker of workers) {
      await worker.ready;
      await worker.stop();
      await client.publish("audit", bytes("a"));
      seen.push(await events.take());
    }
    assert.deepEqual(seen, ["handled", isWorkerClient ? "ended" : "handled"]);
  });
}

test("a_submit_has_a_retry_key_after_the_worker_has_stopped", async (t) => {
  const { client, peer } = await scene(t);
  const stopped = new Worker({ client }).stop();
  peer.send(Opcode.Settled, SettledSchema, {}, (await peer.expect(Opcode.Ack, SettleSchema)).id);
  await stopped;

  await client.submit("q", bytes("m"));
  const { message } = await peer.expect(Opcode.Publish, PublishSchema);
  assert.ok(message.items[0]?.idempotencyKey.startsWith("\x01"));
});
