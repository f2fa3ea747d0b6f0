// Compares 20 workers on a router of 60 job types with the same workers on a single queue:
// `QWERQ_BROKER=localhost:9876 npm run bench:router [JOBS] [MILLISECONDS_PER_JOB]`.
// By default, it measures both 1 ms and 10 ms jobs.
// The workers share one process, so with very short jobs this measures the CPU time per job.

import { setTimeout as sleep } from "node:timers/promises";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";

import { type Client, Worker, connectClient, makeQueue, makeRouter } from "../src/index.js";
import { BROKER, compare } from "./rounds.js";

const TYPES = 60;
const WORKERS = 20;
const OPTIONS = { concurrency: 4 };
const JOBS = Number(process.argv[2] ?? 36_000);
const DURATIONS_MS = process.argv[3] === undefined ? [1, 10] : [Number(process.argv[3])];

/** Returns how many jobs a second the workers take from a backlog in this many queues. */
async function measure(types: number, jobMs: number): Promise<number> {
  const names = Array.from({ length: types }, (_, index) => `bench-${process.pid}.type${index}`);
  const byName = <T>(make: (name: string) => T): Record<string, T> =>
    Object.fromEntries(names.map((name) => [name, make(name)]));
  const routerOf = (client: Client) =>
    makeRouter(
      client,
      byName((queue) =>
        makeQueue(client, StringValueSchema, { queue, version: 0, fingerprint: "" }),
      ),
    );

  await using admin = await connectClient(BROKER);
  const backlog = routerOf(admin);
  const jobs = Array(Math.ceil(JOBS / types)).fill({ value: "x".repeat(256) });
  for (const queue of Object.values(backlog.$jobs)) {
    await queue.publishAll(jobs);
  }
  await backlog.pause();

  let left = jobs.length * types;
  const handler = async (): Promise<void> => {
    if (jobMs > 0) {
      await sleep(jobMs);
    }
    left -= 1;
  };
  const startWorker = async (): Promise<Client> => {
    const client = await connectClient(BROKER);
    const worker = new Worker({ client });
    const router = routerOf(client);
    if (types === 1) {
      Object.values(router.$jobs).forEach((queue) => worker.handle(queue, handler, OPTIONS));
    } else {
      const handlers = byName(() => handler);
      worker.implement(router, handlers, OPTIONS);
    }
    void worker.run();
    await worker.ready;
    return client;
  };
  const clients = await Promise.all(Array.from({ length: WORKERS }, startWorker));

  const start = performance.now();
  await backlog.resume();
  while (left > 0) {
    await sleep(5);
  }
  const rate = (jobs.length * types * 1000) / (performance.now() - start);

  await Promise.all(clients.map((client) => client.close()));
  await Promise.all(names.map((name) => admin.admin.deleteQueue(name)));
  return rate;
}

for (const jobMs of DURATIONS_MS) {
  console.log(`${jobMs} ms per job`);
  await compare(
    ["one queue", () => measure(1, jobMs)],
    [`${TYPES} job types`, () => measure(TYPES, jobMs)],
  );
}
