// Saves an order and announces it, in one transaction: `npm run shop -- o-1 990`. It needs no broker.

import pg from "pg";

import { outbox } from "./queues/index.js";

const [id = "o-1", cents = "990"] = process.argv.slice(2);
const client = new pg.Client(process.env["DATABASE_URL"] ?? "postgres://shop:shop@localhost/shop");
await client.connect();

try {
  await client.query("begin");
  await client.query("insert into orders (id, total_cents) values ($1, $2)", [id, cents]);
  await outbox.orders.publish(client, { id, totalCents: BigInt(cents) }, { orderingKey: id });
  await client.query("commit");
  console.log(`placed ${id}`);
} catch (error) {
  await client.query("rollback");
  console.error(`cannot place ${id}: ${error instanceof Error ? error.message : error}`);
  process.exitCode = 1;
} finally {
  await client.end();
}
