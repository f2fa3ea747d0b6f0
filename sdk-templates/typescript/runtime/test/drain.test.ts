// The test broker beside a test's own tools: fake timers and stack traces.

import assert from "node:assert/strict";
import { mock } from "node:test";

import { Worker, connectClient } from "../src/index.js";
import { TestBroker } from "../src/testing.js";
import { test } from "./support/patience.js";

const EMPTY = new Uint8Array();
const WEEK_MS = 7 * 86_400_000;

test("a_drain_error_is_caused_by_the_last_exception", async () => {
  for (const drainLimit of [1_000, 1]) {
    const broker = new TestBroker({ drainLimit });
    const logger = { warn: (): void => {} };
    await using client = await connectClient("test", { dial: broker.dial, logger });
    let thrown: Error | undefined;
    const worker = new Worker({ client }).handle("notes", () => {
      thrown = new RangeError("long".repeat(5_000));
      throw thrown;
    });

    await client.publish("notes", EMPTY);
    await assert.rejects(broker.drain(worker), (error: Error) => error.cause === thrown);
    await worker.stop();
  }
});

test("a_drain_works_while_timers_are_faked_and_the_clock_jumps", async () => {
  let now = 0;
  const skipAWeek = (): void => {
    now += WEEK_MS;
    mock.timers.tick(WEEK_MS);
  };
  mock.timers.enable({ apis: ["setTimeout", "setImmediate"] });
  mock.method(performance, "now", () => now);
  mock.method(globalThis, "queueMicrotask", () => {});

  try {
    const broker = new TestBroker();
    const lines: string[] = [];
    const logger = { warn: (line: string): void => void lines.push(line) };
    await using client = await connectClient("test", { dial: broker.dial, logger });
    const sizes: number[] = [];
    const record = (batch: readonly unknown[]): void => void sizes.push(batch.length);
    const worker = new Worker({ client })
      .handle("renewals", skipAWeek)
      .handleBatch("notes", record, { waitMs: 10 });

    for (const queue of ["renewals", "renewals", "notes"]) {
      skipAWeek();
      await client.publish(queue, EMPTY);
      await broker.drain(worker);
    }
    await worker.stop();
    assert.deepEqual(await client.fetch("notes"), []);
    assert.deepEqual([sizes, lines], [[1], []]);
  } finally {
    mock.reset();
  }
});
