// The test broker beside a test's own tools: fake timers and stack traces.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mock } from "node:test";
import { promisify } from "node:util";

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

test("an_open_client_under_fake_timers_does_not_keep_the_process_alive", async () => {
  const timers = (): string[] =>
    process.getActiveResourcesInfo().filter((name) => name === "Timeout");
  const before = timers().length;
  mock.timers.enable({ apis: ["setTimeout"] });

  try {
    await using client = await connectClient("test", { dial: new TestBroker().dial });
    await client.publish("notes", EMPTY);
    assert.ok(timers().length <= before);
  } finally {
    mock.reset();
  }
});

test("an_empty_fetch_returns_if_timers_were_faked_only_during_the_import", async () => {
  // This process has already imported the client.
  const script = `
    const real = setTimeout;
    globalThis.setTimeout = () => {};
    const { connectClient } = await import("../src/index.js");
    const { TestBroker } = await import("../src/testing.js");
    globalThis.setTimeout = real;
    const client = await connectClient("test", { dial: new TestBroker().dial });
    console.log(JSON.stringify(await client.fetch("notes")));
    await client.close();`;
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ["--input-type=module", "--eval", script],
    { cwd: new URL(".", import.meta.url), timeout: 60_000 },
  );
  assert.equal(stdout, "[]\n");
});

test("the_message_of_a_loop_that_has_ended_keeps_its_backoff", async () => {
  const broker = new TestBroker();
  const first = await connectClient("test", { dial: broker.dial });
  const published = await first.publish("notes", EMPTY);
  const loop = first.consume("notes");
  await loop.next();
  await loop.return();
  await first.close();

  await using second = await connectClient("test", { dial: broker.dial });
  (await second.fetch("notes"))[0]?.ack();
  const { failures } = await broker.handled("notes", published);
  const delays = failures.map(({ delayMs }) => delayMs);
  assert.deepEqual(delays, [undefined]);
});

test("a_run_that_outlasts_its_batch_is_handled_once_and_in_order", async () => {
  const broker = new TestBroker();
  const logger = { warn: (): void => {} };
  await using client = await connectClient("test", { dial: broker.dial, logger });
  const handled: number[] = [];
  let calls = 0;
  const worker = new Worker({ client }).handleBatch(
    "rows",
    (rows) => {
      calls += 1;
      assert.notEqual(calls, 1, "the first batch fails");
      handled.push(...rows.map(({ body }) => body[0] ?? -1));
    },
    { messages: 4, waitMs: WEEK_MS, keyRuns: true },
  );

  // A running worker fills its first batch with two runs, which then grow beyond it.
  void worker.run();
  await worker.ready;
  const numbers = Array.from({ length: 20 }, (_, number) => number);
  for (const number of numbers) {
    await client.publish("rows", Uint8Array.of(number), { orderingKey: String(number % 2) });
  }
  await broker.drain(worker);
  await worker.stop();

  for (const key of [0, 1]) {
    const hasKey = (number: number): boolean => number % 2 === key;
    assert.deepEqual(handled.filter(hasKey), numbers.filter(hasKey));
  }
});
