// Compares the rate of typed 1 KiB publishes with that of the client at an earlier commit, by
// default release 0.1.1: `QWERQ_BROKER=localhost:9876 npm run bench:typed [COMMIT]`.

import * as current from "../src/index.js";
import { type Runtime, buildRuntime } from "./earlier.js";
import { ORDER, OrderSchema, registerOrder } from "./order.js";
import { BROKER, compare } from "./rounds.js";

const ROUND_MS = 1_000;
const IN_FLIGHT = 500;

/** Returns the number of confirmed publishes a second. */
async function measure({ connectClient, makeQueue }: Runtime): Promise<number> {
  const name = `bench-typed-${process.pid}`;
  const client = await connectClient(BROKER);
  const orders = makeQueue(client, OrderSchema, await registerOrder(client, name));

  let count = 0;
  const start = performance.now();
  const publish = async (): Promise<void> => {
    for (; performance.now() - start < ROUND_MS; count += 1) {
      await orders.publish(ORDER);
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, publish));
  const rate = (count * 1000) / (performance.now() - start);

  await client.admin.deleteQueue(name);
  await client.close();
  return rate;
}

const commit = process.argv[2] ?? "836edd62";
const earlier = (await import(await buildRuntime(commit))) as Runtime;
await compare([commit, () => measure(earlier)], ["this client", () => measure(current)]);
