// What hooks are told, and what they can change.

import assert from "node:assert/strict";

import { Hooks, QwerqError, connectClient } from "../src/index.js";
import { logging } from "../src/logging.js";
import { TestBroker } from "../src/testing.js";
import { RejectError, Worker } from "../src/worker.js";
import { test } from "./support/patience.js";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

test("the_first_hook_is_the_outermost_one", async () => {
  const said: string[] = [];
  const hook = (name: string): Hooks =>
    new Hooks({
      publish({ queue, headers }) {
        said.push(`${name} before ${queue}`);
        headers["by"] = name;
        return (result) => void said.push(`${name} after ${result instanceof QwerqError ? result.code : result.seq}`);
      },
      async handle({ group, messages }, next) {
        said.push(`${name} before ${group} ${messages.length}`);
        await next();
        said.push(`${name} after`);
      },
    });
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, hooks: [hook("a"), new Hooks({}), hook("b")] });
  const worker = new Worker({ client }).handle("q", ({ headers }) => void said.push([...headers].join()), { group: "g" });
  const first = await client.publish("q", bytes("1"), { headers: { by: "me" } });
  const [second] = await client.publishAtomic("q", [{ payload: bytes("2"), options: { headers: new Map([["x", "y"]]) } }]);
  assert.deepEqual(said.splice(0), ["a before q", "b before q", "b after 0", "a after 0", "a before q", "b before q", "b after 1", "a after 1"]);
  const running = worker.run();
  await broker.handled("q", first);
  await broker.handled("q", second ?? assert.fail());
  const around = (headers: string): string[] => ["a before g 1", "b before g 1", headers, "b after", "a after"];
  assert.deepEqual(said, [...around("by,me"), ...around("by,a,x,y")]);
  await worker.stop();
  await running;
});

test("a_hook_can_leave_a_message_out_or_give_its_failure_another_meaning", async () => {
  const hook = new Hooks({
    async handle({ messages: [message] }, next) {
      if (message?.headers.get("seen") === "yes") {
        return;
      }
      await next().catch((cause: unknown) => {
        throw new RejectError("hopeless", { cause });
      });
    },
  });
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, hooks: [hook] });
  const worker = new Worker({ client }).handle("q", () => {
    throw new Error("no");
  });
  const running = worker.run();
  const seen = await client.publish("q", bytes("1"), { headers: { seen: "yes" } });
  assert.deepEqual(await broker.handled("q", seen), { end: "acked", failures: [] });
  const fresh = await client.publish("q", bytes("2"));
  assert.deepEqual(await broker.handled("q", fresh), { end: "rejected", failures: [{ reason: "hopeless: no", delayMs: undefined }] });
  await worker.stop();
  await running;
});

test("a_hook_that_throws_refuses_the_publish_but_not_what_is_stored", async () => {
  let publishes = 0;
  const hook = new Hooks({
    publish({ queue }) {
      if (queue === "closed") {
        throw new Error("nobody publishes here");
      }
      publishes += 1;
      return () => {
        throw new Error("too late");
      };
    },
  });
  const broker = new TestBroker();
  await using client = await connectClient("test", { dial: broker.dial, hooks: [hook] });
  await assert.rejects(client.publish("closed", bytes("1")), /nobody publishes here/);
  assert.equal((await client.publish("open", bytes("1"))).seq, 0n);
  const results = await client.publishAll("open", [{ payload: bytes("2") }, { payload: bytes("3") }]);
  assert.deepEqual([results.length, publishes], [2, 3]);
});

test("a_log_has_a_line_for_each_publish_and_each_attempt", async () => {
  const lines: unknown[] = [];
  const write = (level: string) => (line: string, { duration_ms: _, ...fields }: Readonly<Record<string, unknown>>) => void lines.push([level, line, fields]);
  const broker = new TestBroker({ maxDeliveries: 2 });
  await using client = await connectClient("test", { dial: broker.dial, hooks: [logging({ debug: write("debug"), warn: write("warn") })] });
  const worker = new Worker({ client }).handle("q", ({ attempt }) => {
    if (attempt === 1) {
      throw new Error("no");
    }
  });
  const running = worker.run();
  const published = await client.publish("q", bytes("1"));
  await broker.handled("q", published);
  await worker.stop();
  await running;
  const about = { queue: "q", group: "default", id: published.id, seq: 0n };
  assert.deepEqual(lines, [
    ["debug", "published", { queue: "q", id: published.id, seq: 0n }],
    ["warn", "not handled", { ...about, attempt: 1, error: "no" }],
    ["debug", "handled", { ...about, attempt: 2 }],
  ]);
});
