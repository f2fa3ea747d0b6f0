import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";

import { type INestApplication, Logger } from "@nestjs/common";
import { Test } from "@nestjs/testing";

import { AppModule } from "./app.module.js";
import { Ledger } from "./ledger.module.js";
import { reportErrors } from "./queues.module.js";
import { Queues, connect } from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

/** Creates the application on an in-memory broker. Its worker starts with `app.init()`. */
async function createApp(t: TestContext, broker: TestBroker): Promise<INestApplication> {
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(Queues)
    .useFactory({ factory: () => connect("test", { dial: broker.dial, hooks: [reportErrors] }) })
    .compile();
  const app = module.createNestApplication();
  t.after(() => app.close());
  return app;
}

test("an order that waits at startup is billed at its first attempt", async (t) => {
  const broker = new TestBroker();
  const app = await createApp(t, broker);
  const { orders } = app.get(Queues);
  const order = await orders.publish({ id: "o-1", customer: "ada", totalCents: 990 });

  await app.init();

  const { end, failures } = await broker.handled("orders", order);
  assert.deepEqual([end, failures], ["acked", []]);
  assert.equal(app.get(Ledger).charges.get("o-1"), 990n);
});

test("an order without a customer is rejected and reported", async (t) => {
  const logError = t.mock.method(Logger.prototype, "error", () => {});
  const broker = new TestBroker();
  const app = await createApp(t, broker);
  await app.init();

  const order = await app.get(Queues).orders.publish({ id: "o-2", customer: "", totalCents: 990 });

  assert.equal((await broker.handled("orders", order)).end, "rejected");
  assert.match(String(logError.mock.calls[0]?.arguments[0]), /the order has no customer/);
});
