// Publishes to the outbox with each driver. `tests/clients/outbox/mod.rs` says what every such program does.

import assert from "node:assert/strict";

import { neon, neonConfig } from "@neondatabase/serverless";
import { drizzle as overPg } from "drizzle-orm/node-postgres";
import { drizzle as overPostgres } from "drizzle-orm/postgres-js";
import knex from "knex";
import pg from "pg";
import pgPromise from "pg-promise";
import postgres from "postgres";
import { Sequelize } from "sequelize";
import { DataSource } from "typeorm";

import { type OutboxTransaction, RefusedError, connect, outbox } from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

const NOTE = "it's \"%s\" $1 :rows \\ é😀\n";
const WRONG = { id: "wrong", totalCents: 0n, lines: [{ article: "A-1" }, { article: "B-2" }] };

function breaksRules(error: unknown): boolean {
  assert(error instanceof RefusedError, String(error));
  assert.deepEqual(error.brokenRules.map(({ field, rule }) => `${field} ${rule}`), ["total_cents int64.gt", "lines[1].article string.article"]);
  return true;
}

/** Commits if the work succeeds, and rolls back if it throws. */
type Transact = (work: (transaction: OutboxTransaction) => Promise<void>) => Promise<unknown>;

/** Starts three publishes as a transaction's first writes. They must be stored in the order of the calls. */
async function keepsOrder(driver: string, transact: Transact, isAwaited: boolean): Promise<void> {
  const steps = ["1", "2", "3"];
  let publishes: Promise<unknown> | undefined;
  await transact(async (transaction) => {
    publishes = Promise.all(steps.map((lane) => outbox.outbox.publish(transaction, {}, { lane })));
    if (isAwaited) {
      await publishes;
    }
  });
  await publishes;

  const taken = `delete from "My queues".qwerq_outbox where queue = 'outbox' returning id, options ->> 'lane' as lane`;
  const { rows } = await pool.query<{ lane: string }>(`with taken as (${taken}) select lane from taken order by id`);
  assert.deepEqual(rows.map(({ lane }) => lane), steps, driver);
}

async function use(driver: string, transact: Transact, ...commitAlone: unknown[]): Promise<void> {
  await keepsOrder(driver, transact, true);
  // A wrapper needs a second statement, which would come after the commit. Knex refuses statements once its callback has returned.
  if (!["wrapper", "function", "sequelize", "knex"].includes(driver)) {
    await keepsOrder(`${driver}, not awaited`, transact, false);
  }
  await transact(async (transaction) => {
    await assert.rejects(outbox.orders.publish(transaction, WRONG), breaksRules);
    const options = { headers: { note: NOTE }, orderingKey: driver, lane: "eu", priority: 7, ttlMs: 3_600_000 };
    console.log("committed", driver, await outbox.orders.publish(transaction, { id: driver, totalCents: 1n }, options));
  });
  const rolledBack = transact(async (transaction) => {
    await outbox.orders.publish(transaction, { id: "rolled back", totalCents: 1n });
    throw new Error("roll back");
  });
  await assert.rejects(rolledBack, /roll back/);
  for (const other of commitAlone) {
    await assert.rejects(outbox.orders.publish(other as OutboxTransaction, { id: "alone", totalCents: 1n }), /would commit the message by itself/);
  }
}

const url = process.env["DATABASE_URL"] ?? "";
const pool = new pg.Pool({ connectionString: url });
const client = await pool.connect();
const sql = postgres(url);

const byHand: Transact = async (work) => {
  await client.query("begin");
  try {
    await work(client);
    await client.query("commit");
  } catch (error) {
    await client.query("rollback");
    throw error;
  }
};

await use("pg", byHand, pool, client);
// Older versions of pg do not report the transaction status.
const older: OutboxTransaction = Object.assign(Object.create(client), { getTransactionStatus: undefined, query: client.query.bind(client) });
await use("older-pg", (work) => byHand(() => work(older)), older);
const reserved = await sql.reserve();
await use("postgres.js", (work) => sql.begin((tx) => work(tx)), sql, reserved);
reserved.release();
// Drizzle lets a transaction run statements after its end.
const ended = await overPg(pool).transaction(async (tx) => tx);
await use("drizzle-pg", (work) => overPg(pool).transaction((tx) => work(tx)), overPg(pool), ended);
await use("drizzle-postgres.js", (work) => overPostgres(sql).transaction((tx) => tx.transaction((inner) => work(inner))), overPostgres(sql));
const plain = (inner: pg.Pool | pg.PoolClient): OutboxTransaction => async (statement, parameter) => (await inner.query(statement, [parameter])).rowCount;
await use("function", (work) => byHand(() => work(plain(client))), plain(pool), (statement: string, parameter: string) => pool.query(statement, [parameter]));
await assert.rejects(outbox.outbox.publish(async (statement, parameter) => void (await pool.query(statement, [parameter])), {}), /no row count/);

const orm = await new DataSource({ type: "postgres", url }).initialize();
await use("typeorm", (work) => orm.transaction((tx) => work(tx)), orm, orm.manager);
const promised = pgPromise()(url);
await use("pg-promise", (work) => promised.tx((tx) => work(tx)), promised);
const builder = knex({ client: "pg", connection: url });
await use("knex", (work) => builder.transaction((tx) => work(tx)), builder);
const sequelize = new Sequelize(url, { logging: false });
const bound = (options: object): OutboxTransaction => ({ query: (text, bind) => sequelize.query(text, { bind, ...options }) });
await use("sequelize", (work) => sequelize.transaction((transaction) => work(bound({ transaction }))), bound({}));
await Promise.all([sequelize.close(), orm.destroy(), promised.$pool.end(), builder.destroy()]);

// Neon's HTTP endpoint commits each statement. The local pool plays its part.
neonConfig.fetchFunction = async (_url: string, { body }: { body: string }): Promise<Response> => {
  const { query, params } = JSON.parse(body) as { query: string; params: string[] };
  const { rows, fields, rowCount } = await pool.query({ text: query, values: params, rowMode: "array" });
  return Response.json({ rows, fields, rowCount });
};
const wrap = (inner: pg.Pool | pg.PoolClient): OutboxTransaction => ({ query: (text, values) => inner.query(text, values) });
await use("wrapper", (work) => byHand(() => work(wrap(client))), wrap(pool), neon(url));

// A wrapper that hides its results is refused, and commits no row.
await assert.rejects(outbox.outbox.publish({ query: async (text, values) => void (await pool.query(text, values)) }, {}), /no row count/);

// A wrapper that returns only the row count inserts each row once, also when publishes overlap.
const counting: OutboxTransaction = { query: async (text, values) => (await client.query(text, values)).rowCount };
await keepsOrder("counting", (work) => byHand(() => work(counting)), true);
const countRows = async (): Promise<number> => (await client.query('select from "My queues".qwerq_outbox')).rows.length;
await client.query("begin");
const before = await countRows();
await Promise.all([counting, counting, wrap(client)].map((transaction) => outbox.outbox.publish(transaction, {})));
assert.equal(await countRows(), before + 3);
await assert.rejects(outbox.outbox.publishAll(() => client.query("select"), [{}, {}]), /inserted 1 of 2 rows/);
await client.query("rollback");

await byHand(async (transaction) => {
  await outbox.outbox.publishAll(
    transaction,
    [
      [{}, { delayKey: "d", delayMs: 3_600_000, maxDelayMs: 7_200_000 }],
      [{}, { uniqueKey: "u", delayMs: 1 }],
      [{}, { deliverAt: new Date(1_000) }],
    ],
    { idempotencyKey: "once" },
  );
});

client.release();
await Promise.all([pool.end(), sql.end()]);

// The client checks the rules, and the test broker those of a payload.
const queues = await connect("test", { dial: new TestBroker().dial });
await assert.rejects(queues.orders.publish(WRONG), breaksRules);
await assert.rejects(queues.client.publish("orders", new Uint8Array()), { code: "schema-violation", path: "total_cents" });
await queues.orders.publish({ totalCents: 1n });
await queues.outbox.publish({});
await queues.close();
