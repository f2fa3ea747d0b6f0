// A generated service against the broker in QWERQ_BROKER, and against the test broker.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import {
  CallError,
  type HandlersOf,
  type Wallet,
  type WalletsCalls,
  Worker,
  connect,
} from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

const BROKER = process.env["QWERQ_BROKER"] ?? "";

class Wallets implements HandlersOf<WalletsCalls> {
  readonly #frozen = new Set<string>();

  /** A frozen wallet fails with its id as the code. */
  getFunds({ id }: Wallet): { cents: number } {
    if (this.#frozen.has(id)) {
      throw new CallError(id, "it costs $&", { id });
    }
    return { cents: Number(id) };
  }

  freeze({ id }: Wallet): void {
    this.#frozen.add(id);
  }
}

for (const [name, options] of Object.entries({ real: {}, test: { dial: new TestBroker().dial } })) {
  test(`a worker implements a service on the ${name} broker`, async () => {
    const lines: string[] = [];
    const logger = { warn: (line: string) => lines.push(line) };
    await using q = await connect(BROKER, { ...options, logger });
    const worker = new Worker(q).implement(q.wallets, new Wallets(), { concurrency: 2 });
    const running = worker.run();
    await worker.ready;

    assert.equal((await q.wallets.getFunds({ id: "7" })).cents, 7);
    const numbers = { "not-found": 1200, constructor: 1200, overloaded: 2001 };
    for (const [id, number] of Object.entries(numbers)) {
      await q.wallets.freeze({ id });
      await assert.rejects(q.wallets.getFunds({ id }), {
        code: id,
        number,
        message: "it costs $&",
        details: { id, handler: "wallets.get_funds" },
        stack: /it costs \$& \(calling wallets.get_funds\)/,
      });
    }
    assert.equal(lines.join(), "");

    await assert.rejects(q.wallets.getFunds({ id: "0.5" }), /Funds.cents/);
    assert.match(lines.join(), /invalid reply \(queue wallets.get_funds\).*Funds.cents/);
    await worker.stop();
    await running;
  });
}

test("a missing method and an option of jobs are refused", async () => {
  await using q = await connect(BROKER);
  const worker = new Worker(q);
  assert.throws(() => worker.implement(q.wallets, {} as never), /freeze, getFunds/);
  assert.throws(() => worker.implement(q.wallets, new Wallets(), { timeoutMs: 1 }), /only option/);
});

test("an rpc's comment documents its member", () => {
  assert.match(readFileSync("src/queues/queues.ts", "utf8"), /\* Returns the funds of a wallet/);
});
