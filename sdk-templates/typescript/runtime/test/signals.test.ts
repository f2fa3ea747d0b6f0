// What a worker does when it is told to end.

import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";

import * as Opcode from "../src/opcode.js";
import { SettleSchema, SettledSchema, SubscriptionEndedSchema, UnsubscribeSchema } from "../src/wire_pb.js";
import { Mailbox, type Peer, ScriptedBroker } from "./support/broker.js";
import { agree, deliver, numbersOf } from "./support/consumer.js";
import { patiently, test } from "./support/patience.js";

interface Worker {
  readonly process: ChildProcessWithoutNullStreams;
  readonly lines: Mailbox<string>;
  readonly ended: Promise<number | NodeJS.Signals | null>;
  readonly peer: Peer;
}

/** A worker that works on message 1. Under npm it is told so by a variable. */
async function working(t: TestContext, variables: Record<string, string> = {}): Promise<Worker> {
  const broker = await ScriptedBroker.listen();
  t.after(() => broker.close());
  const { npm_lifecycle_event: _, ...environment } = process.env;
  const program = fileURLToPath(new URL("support/worker.js", import.meta.url));
  const worker = spawn(process.execPath, [program, broker.address], { env: { ...environment, ...variables } });
  t.after(() => worker.kill("SIGKILL"));
  const lines = new Mailbox<string>();
  createInterface(worker.stdout).on("line", (line) => lines.put(line));
  const ended = new Promise<number | NodeJS.Signals | null>((resolve) => worker.on("exit", (code, signal) => resolve(code ?? signal)));
  const peer = await broker.accept();
  const { subscription } = await agree(peer);
  deliver(peer, subscription, [1]);
  assert.equal(await lines.take("the worker begins"), "begun");
  return { process: worker, lines, ended, peer };
}

for (const [signal, variables] of [["SIGTERM", {}], ["SIGINT", { npm_lifecycle_event: "worker" }]] as const) {
  test(`a_worker_finishes_its_work_though_${signal}_comes_twice${signal === "SIGINT" ? "_under_npm" : ""}`, async (t) => {
    const { process, lines, ended, peer } = await working(t, variables);
    process.kill(signal);
    process.kill(signal);
    const { id, message } = await peer.expect(Opcode.Unsubscribe, UnsubscribeSchema);
    peer.send(Opcode.SubscriptionEnded, SubscriptionEndedSchema, { subscription: message.subscription }, id);
    process.stdin.write("finish\n");
    assert.deepEqual(numbersOf((await peer.expect(Opcode.Ack, SettleSchema)).message.leaseIds), [1]);
    const confirm = await peer.expect(Opcode.Ack, SettleSchema);
    peer.send(Opcode.Settled, SettledSchema, {}, confirm.id);
    assert.equal(await lines.take("the program ends"), "ended");
    assert.equal(await patiently("the process ends", ended), 0);
  });
}

test("a_second_ctrl_c_ends_a_worker_at_once", async (t) => {
  const { process, ended, peer } = await working(t);
  process.kill("SIGINT");
  await peer.expect(Opcode.Unsubscribe, UnsubscribeSchema);
  process.kill("SIGINT");
  assert.equal(await patiently("the process ends", ended), 130);
});

for (const how of ["signal", "signal_without_a_broker", "stop"]) {
  test(`a_program_with_only_a_worker_ends_by_${how}_though_nobody_closes_its_client`, async (t) => {
    const broker = await ScriptedBroker.listen();
    t.after(() => broker.close());
    const worker = spawn(process.execPath, [fileURLToPath(new URL("support/shared_client.js", import.meta.url)), broker.address]);
    t.after(() => worker.kill("SIGKILL"));
    const ended = new Promise((resolve) => worker.on("exit", (code, signal) => resolve(code ?? signal)));
    const lines = new Mailbox<string>();
    createInterface(worker.stdout).on("line", (line) => lines.put(line));
    const peer = await broker.accept();
    const { subscription } = await agree(peer);
    assert.deepEqual([await lines.take(), await lines.take()], ["connected", "ready"]);
    if (how === "signal_without_a_broker") {
      await broker.close();
      assert.equal(await lines.take(), "lost");
      worker.kill("SIGTERM");
    } else {
      void (how === "stop" ? deliver(peer, subscription, [1]) : worker.kill("SIGTERM"));
      peer.send(Opcode.SubscriptionEnded, SubscriptionEndedSchema, { subscription }, (await peer.expect(Opcode.Unsubscribe, UnsubscribeSchema)).id);
      let ack = await peer.expect(Opcode.Ack, SettleSchema);
      ack = ack.message.confirm ? ack : await peer.expect(Opcode.Ack, SettleSchema);
      peer.send(Opcode.Settled, SettledSchema, {}, ack.id);
      await peer.acceptPublish();
      assert.equal(await lines.take("the program publishes after its worker"), "published");
    }
    assert.equal(await patiently("the process ends", ended), 0);
  });
}
