// Serves and calls one replica's queue. Run by tests/clients/replicas.rs.

import assert from "node:assert/strict";

import { type Queues, QwerqError, Service, Worker, connect } from "./queues/index.js";
import { TestBroker } from "./queues/qwerq/testing.js";

const NAME = "depots.berlin.get_stock";

async function report(label: string, method: Queues["warehouse"]["getStock"]): Promise<void> {
  const outcomes: string[] = [];
  for (const article of ["tea", "", "lost"]) {
    try {
      outcomes.push(String((await method({ article })).available));
    } catch (error) {
      assert.ok(error instanceof QwerqError);
      outcomes.push(error.code);
    }
  }
  console.log(label, ...outcomes);
}

async function whileServing(q: Queues, body: () => Promise<void>): Promise<void> {
  const getStock = Service.named(q.warehouse.getStock, NAME);
  const worker = new Worker(q).implement(
    { getStock },
    { getStock: ({ article }) => ({ available: article === "lost" ? -1 : 5 }) },
  );
  const running = worker.run();
  await worker.ready;
  await body();
  await worker.stop();
  await running;
}

await using q = await connect(process.env["QWERQ_BROKER"] ?? "");
const berlin = Service.named(q.warehouse.getStock, NAME);
await report("before", berlin);
await Service.createNamed(q.warehouse.getStock, NAME);
await whileServing(q, async () => {
  await Service.createNamed(q.warehouse.getStock, NAME);
  await report("created", berlin);
  await report("declared", q.warehouse.getStock);
});
await q.client.admin.deleteQueue(NAME);
await report("deleted", berlin);

await using fake = await connect("test", { dial: new TestBroker().dial });
await whileServing(fake, () => report("in-memory", Service.named(fake.warehouse.getStock, NAME)));

// @ts-expect-error: a whole service has no single queue.
assert.throws(() => Service.named(q.warehouse, NAME), { message: /must be one rpc/ });
