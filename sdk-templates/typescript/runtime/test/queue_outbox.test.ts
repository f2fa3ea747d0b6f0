// The outbox with transactions that only listen. Real drivers are in tests/clients/outbox of the repository.

import assert from "node:assert/strict";

import { type Plugin, build } from "esbuild";

import { type OutboxOptions, type OutboxTransaction, makeOutbox } from "../src/index.js";
import { HeaderSchema } from "../src/wire_pb.js";
import { test } from "./support/patience.js";

const outbox = makeOutbox(HeaderSchema, "notes", "ab12");

/** The parameters of the statements that a function gets. */
function listener(): { heard: unknown[]; execute: (statement: string, parameter: string) => Promise<number> } {
  const heard: unknown[] = [];
  return { heard, execute: async (_statement, parameter) => (heard.push(JSON.parse(parameter)), JSON.parse(parameter).length) };
}

test("a_row_has_the_queue_the_contract_the_id_the_payload_and_the_options", async () => {
  const { heard, execute } = listener();
  const id = "0000000000000000000000007Z";
  assert.equal(await outbox.publish(execute, { name: "a" }, { id, headers: new Map([["__proto__", "v"]]), lane: "", priority: 0, delayMs: -5 }), id);
  const options = { headers: { ["__proto__"]: "v" }, priority: 0, delay_ms: 0 };
  assert.deepEqual(heard, [[{ queue: "notes", contract: "ab12", id: "ff".padStart(32, "0"), payload: "CgFh", options }]]);
});

test("what_a_broker_or_postgresql_would_refuse_is_refused_before_the_insert", async () => {
  const many = Object.fromEntries(Array.from({ length: 65 }, (_, at) => [`h${at}`, ""]));
  const cases: [object, RegExp][] = [
    [{ signal: new AbortController().signal }, /does not take the option signal/],
    [{ parts: { count: 2 } }, /does not take the option parts/],
    [{ orderKey: "k" }, /does not take the option orderKey/],
    [{ priority: 10 }, /priority is 10/],
    [{ orderingKey: "é".repeat(513) }, /1026 bytes/],
    [{ orderingKey: 7 }, /is a number/],
    [{ idempotencyKey: "a\0" }, /U\+0000/],
    [{ lane: "\ud800" }, /surrogate/],
    [{ headers: { "qwerq-x": "" } }, /the broker's/],
    [{ headers: { a: "\0" } }, /U\+0000/],
    [{ headers: { a: "x".repeat(32_768) } }, /32769 bytes/],
    [{ headers: many }, /65 headers/],
    [{ ttlMs: -1 }, /ttlMs is -1/],
    [{ deliverAt: new Date(Number.NaN) }, /deliverAt is NaN/],
    [{ delayMs: 1, deliverAt: new Date() }, /give one of them/],
    [{ maxDelayMs: 1 }, /give a delayKey/],
    [{ uniqueKey: "u", delayKey: "d" }, /uniqueKey and a delayKey/],
  ];
  const { heard, execute } = listener();
  for (const [options, expected] of cases) {
    await assert.rejects(outbox.publishAll(execute, [{}, [{}, options as OutboxOptions]]), expected);
  }
  await assert.rejects(outbox.publish(execute, { name: "x".repeat(16 << 20) }), { code: "message-too-large" });
  assert.deepEqual(heard, []);
});

test("prismas_transaction_is_taken_and_its_client_is_not", async () => {
  const { heard, execute } = listener();
  // It has a member for each table.
  const transaction = { $executeRawUnsafe: execute, query: {} };
  await outbox.publish(transaction, {});
  const client = { ...transaction, $connect() {} };
  await assert.rejects(outbox.publish(client, {}), /Prisma's client, which would commit/);
  assert.equal(heard.length, 1);
});

test("a_test_double_gets_one_insert_whatever_it_answers", async () => {
  for (const answer of [[], { rows: [] }, { rows: [], rowCount: 0 }, { rowCount: 1 }, { rowCount: 2 }, [[], 0]]) {
    let statements = 0;
    const query = async (statement: string): Promise<unknown> => ((statements += Number(statement.startsWith("insert into qwerq_outbox"))), answer);
    for (const double of [{ query }, { unsafe: query }]) {
      await outbox.publish(double, {});
    }
    assert.equal(statements, 2, JSON.stringify(answer));
  }
});

test("a_driver_that_inserts_nothing_is_refused", async () => {
  await assert.rejects(outbox.publish(async () => ({ command: "INSERT", rowCount: 0 }), {}), /without a transaction/);
  await assert.rejects(outbox.publishAll(async () => 1, [{}, {}]), /inserted 1 of 2 rows/);
  await assert.rejects(outbox.publish({ query: async (statement: string) => (statement.startsWith("select") ? [{ inserted: 1 }] : []) }, {}), /without a transaction/);
});

test("a_function_must_return_its_row_count", async () => {
  for (const answer of [undefined, null, true, {}, "ok"]) {
    await assert.rejects(outbox.publish(async () => answer, {}), /returned no row count/);
  }
  for (const answer of [1, 1n, { rowCount: 1 }, [{ inserted: 1 }]]) {
    await outbox.publish(async () => answer, {});
  }
});

test("a_wrapper_must_return_its_row_count", async () => {
  for (const answer of [undefined, null, true, {}, "ok"]) {
    await assert.rejects(outbox.publish({ query: async () => answer }, {}), /returned no row count/);
  }
  await assert.rejects(outbox.publish({ query: async () => 0 }, {}), /without a transaction/);
  await outbox.publish({ query: async () => 1 }, {});
});

test("a_batch_cannot_share_a_key_that_identifies_one_message", async () => {
  await assert.rejects(outbox.publishAll(listener().execute, [{}, {}], { uniqueKey: "u" }), /set it for each message/);
});

test("what_is_no_transaction_is_refused_with_advice", async () => {
  for (const other of [undefined, { name: "a" }, Object.assign(() => {}, { raw() {} })]) {
    await assert.rejects(outbox.publish(other as OutboxTransaction, {}), /pass a transaction of pg/);
  }
});

test("a_bundle_has_no_outbox_that_it_does_not_use", async () => {
  const contents = `
    import { connectClient, makeOutbox } from "./src/index.js";
    import { HeaderSchema } from "./src/wire_pb.js";
    const outbox = { notes: /*@__PURE__*/ makeOutbox(HeaderSchema, "notes", "") };
    await connectClient("ws://localhost:9877");`;
  const stdin = { contents, resolveDir: new URL("../..", import.meta.url).pathname };
  // A copy of the runtime has no package.json that says `sideEffects`, so this must not rest on it.
  const filter = /^\.\/(queue_outbox|outbox_insert|outbox_row|transaction|value_rules)\.js$/;
  const copy: Plugin = {
    name: "copy",
    setup: (bundler) => bundler.onResolve({ filter }, ({ path, resolveDir }) => ({ path: `${resolveDir}/${path.slice(2, -3)}.ts` })),
  };
  const { outputFiles } = await build({ stdin, plugins: [copy], bundle: true, minify: true, format: "esm", external: ["node:*"], write: false });
  assert.doesNotMatch(outputFiles.map(({ text }) => text).join(), /qwerq_outbox|PostgreSQL|Prisma|breaks its value rules/);
});

test("forwarded_redrive_marks_are_dropped", async () => {
  const { heard, execute } = listener();
  await outbox.publish(execute, {}, { headers: { a: "b", "qwerq-redrive-group": "mail", "qwerq-redrive-offset": "0" } });
  assert.ok(JSON.stringify(heard).includes('"headers":{"a":"b"}'));
});
