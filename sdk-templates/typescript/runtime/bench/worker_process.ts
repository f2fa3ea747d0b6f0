// The process that `worker.ts` measures: `worker_process.js RUNTIME_URL QUEUE CONCURRENCY`. For each
// number that its parent sends, it handles that many jobs and replies with the CPU microseconds used.

import type { Runtime } from "./earlier.js";
import { OrderSchema, registerOrder } from "./order.js";
import { BROKER } from "./rounds.js";

const [runtime = "", name = "", concurrency] = process.argv.slice(2);
const { Worker, connectClient, makeQueue } = (await import(runtime)) as Runtime;
const client = await connectClient(BROKER);
const orders = makeQueue(client, OrderSchema, await registerOrder(client, name));

let left = 0;
let start = process.cpuUsage();

// A worker decodes every message before it calls the handler.
function handle(): void {
  left -= 1;
  if (left === 0) {
    const { user, system } = process.cpuUsage(start);
    void orders.pause().then(() => process.send?.(user + system));
  }
}

const worker = new Worker({ client }).handle(orders, handle, { concurrency: Number(concurrency) });
void worker.run();
await worker.ready;
await orders.pause();

process.on("disconnect", () => void client.close());
process.on("message", (jobs: number) => {
  left = jobs;
  start = process.cpuUsage();
  void orders.resume();
});
process.send?.("ready");
