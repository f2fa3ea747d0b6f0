// The web server's logic, without a broker or a database: npm test.

import assert from "node:assert/strict";
import { test } from "node:test";

import { TestBroker } from "qwerq/testing";

import { placeOrder } from "./orders.js";
import { connect } from "./queues/index.js";
import { reportView } from "./reports.js";

const order = { id: 4711, tenant: "acme", email: "ada@example.com", totalCents: 990 };

/** A connection that notes the first words of each statement. */
function database() {
  const ran: string[] = [];
  return { ran, query: async (statement: string) => ({ rowCount: ran.push(statement.split(" (")[0] ?? "") }) };
}

test("an order is published in its transaction", async () => {
  const db = database();
  await placeOrder(db, order);
  assert.deepEqual(db.ran, ["begin", "insert into orders", "insert into qwerq_outbox", "commit"]);
});

test("an order that breaks a rule is rolled back", async () => {
  const db = database();
  await assert.rejects(placeOrder(db, { ...order, totalCents: 0 }), /total_cents/);
  assert.deepEqual(db.ran, ["begin", "insert into orders", "rollback"]);
});

test("a report is followed from its request to its result", async (t) => {
  const broker = new TestBroker();
  await using queues = await connect("test", { dial: broker.dial });
  const { id } = await queues.reports.split.publish({ day: "2026-03-31" });
  assert.deepEqual(await reportView(queues, id, t.signal), { progress: undefined });

  await queues.reports.addUp.publish({ day: "2026-03-31" }, { id });
  const [request] = await queues.reports.split.fetch();
  await request?.ackConfirmed();
  void queues.reports.addUp.process(({ body }) => ({ day: body.day, orders: 2n, totalCents: 0n }));
  await broker.handled("reports.add_up", { id });
  assert.deepEqual(await reportView(queues, id, t.signal), { report: { day: "2026-03-31", orders: "2", totalCents: "0" } });
});
