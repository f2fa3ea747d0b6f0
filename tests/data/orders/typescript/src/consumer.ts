// Bills orders until it is told to stop, by Ctrl-C for instance: `npm run consumer`.

import { type Order, Worker, connect } from "./queues/index.js";

const queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { worker: true });
const worker = new Worker(queues);

// An order is acknowledged when it is billed. When that fails, it comes again after the queue's `retry_backoff`.
worker.handle(
  queues.orders,
  ({ body, attempt }) => {
    const problem = bill(body, attempt);
    if (problem !== undefined) {
      console.log(`cannot bill ${body.id}, attempt ${attempt}: ${problem}`);
      throw new Error(problem);
    }
    console.log(`billed ${body.id}, attempt ${attempt}`);
  },
  { group: "billing" },
);

void worker.ready.then(() => console.log("waiting for orders"));
await worker.run();
console.log("stopped");

/** Stands for a real payment provider, which is slow to decide about large orders. */
function bill(order: Order, attempt: number): string | undefined {
  return order.totalCents > 1_000n && attempt === 1 ? "the payment provider wants more time" : undefined;
}
