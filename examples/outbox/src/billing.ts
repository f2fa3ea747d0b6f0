// Bills each order that the shop has committed, until Ctrl-C: `npm run billing`.

import { connect } from "./queues/index.js";
import { Worker } from "./queues/qwerq/worker.js";

await using queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { worker: true });
const worker = new Worker(queues);
worker.handle(queues.orders, async ({ body: order }) => console.log(`billed ${order.id}: ${order.totalCents} cents`), { group: "billing" });
await worker.run();
