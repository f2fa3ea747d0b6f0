// `jobs.js LIBRARY PORT SECONDS [--typed]`: publishes jobs for so long, handles them all, and prints both rates. A typed job is a nested 1 KiB
// message with a contract, which BullMQ stores as JSON.

import { Queue, Worker as BullWorker } from "bullmq";

import { ORDER, OrderSchema, registerOrder } from "../../../sdk-templates/typescript/runtime/bench/order.js";
import { connectClient, makeQueue } from "../../../sdk-templates/typescript/runtime/src/index.js";
import { Worker } from "../../../sdk-templates/typescript/runtime/src/worker.js";

const AT_ONCE = 100;
const TEXT = "x".repeat(256);
const [library, port, seconds] = [process.argv[2], Number(process.argv[3]), Number(process.argv[4])];
const isTyped = process.argv.includes("--typed");

/** `work` starts a worker that calls `handled` for each job, and gives what stops it once the broker has all acks. */
async function measure(publish: () => Promise<unknown>, work: (handled: () => void) => () => Promise<unknown>): Promise<void> {
  let count = 0;
  const began = performance.now();
  const publisher = async (): Promise<void> => {
    for (; performance.now() - began < seconds * 1000; count += 1) {
      await publish();
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, publisher));
  const published = performance.now();
  let left = count;
  const stop = await new Promise<() => Promise<unknown>>((resolve) => {
    const stop = work(() => --left === 0 && resolve(stop));
  });
  await stop();
  console.log((count * 1000) / (published - began), (count * 1000) / (performance.now() - published));
}

if (library === "qwerq") {
  const [client, payload] = [await connectClient(`127.0.0.1:${port}`), Buffer.from(TEXT)];
  const typed = isTyped ? makeQueue(client, OrderSchema, await registerOrder(client, "jobs")) : undefined;
  await measure(
    () => typed?.publish(ORDER) ?? client.publish("jobs", payload),
    (handled) => {
      const worker = new Worker({ client }).handle(typed ?? "jobs", async () => handled(), { concurrency: AT_ONCE });
      const running = worker.run();
      return async () => {
        await worker.stop();
        await running;
        await client.close();
      };
    },
  );
} else {
  const connection = { host: "127.0.0.1", port };
  const queue = new Queue("jobs", { connection, defaultJobOptions: { removeOnComplete: true } });
  await queue.waitUntilReady();
  await measure(
    () => queue.add("job", isTyped ? ORDER : TEXT),
    (handled) => {
      const worker = new BullWorker("jobs", async () => handled(), { connection, concurrency: AT_ONCE });
      return () => worker.close();
    },
  );
  await queue.close();
}
