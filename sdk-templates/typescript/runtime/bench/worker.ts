// Compares a typed worker's CPU time per nested 1 KiB job with that of the client at an earlier
// commit, by default release 0.1.2: `QWERQ_BROKER=localhost:9876 npm run bench:worker [COMMIT]`.
// Each worker has its own process, so that it pays for its own garbage collection. They drain short
// backlogs in alternating rounds.

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";

import { connectClient } from "../src/index.js";
import { buildRuntime } from "./earlier.js";
import { ORDER, OrderSchema } from "./order.js";
import { BROKER } from "./rounds.js";

const JOBS_PER_ROUND = 10_000;
const WARM_UP_ROUNDS = 5;
const ROUNDS = 10;

interface Subject {
  readonly queue: string;
  readonly child: ChildProcess;
}

const commit = process.argv[2] ?? "4d5bd948";
const earlierRuntime = await buildRuntime(commit);
const client = await connectClient(BROKER);
const payload = toBinary(OrderSchema, create(OrderSchema, ORDER));

async function start(runtime: string, concurrency: number): Promise<Subject> {
  const queue = `bench-worker-${crypto.randomUUID()}`;
  const program = new URL("worker_process.js", import.meta.url);
  const child = fork(program, [runtime, queue, String(concurrency)]);
  child.on("exit", (code) => {
    if (code !== 0) {
      throw new Error("a worker process failed");
    }
  });
  await once(child, "message");
  return { queue, child };
}

async function stop({ queue, child }: Subject): Promise<void> {
  child.disconnect();
  await once(child, "exit");
  await client.admin.deleteQueue(queue);
}

/** Returns the worker's CPU microseconds per job in one round. */
async function handleRound({ queue, child }: Subject): Promise<number> {
  const backlog = Array.from({ length: JOBS_PER_ROUND }, () => ({ payload }));
  await client.publishAll(queue, backlog);

  child.send(JOBS_PER_ROUND);
  const [micros] = (await once(child, "message")) as [number];
  return micros / JOBS_PER_ROUND;
}

/** Returns the CPU microseconds that protobuf-es needs to decode one job. */
function decodeRound(): number {
  const before = process.cpuUsage();
  for (let job = 0; job < JOBS_PER_ROUND; job += 1) {
    fromBinary(OrderSchema, payload);
  }
  const { user, system } = process.cpuUsage(before);
  return (user + system) / JOBS_PER_ROUND;
}

for (const concurrency of [1, 100]) {
  const earlier = await start(earlierRuntime, concurrency);
  const current = await start(import.meta.resolve("../src/index.js"), concurrency);
  for (let round = 0; round < WARM_UP_ROUNDS; round += 1) {
    await handleRound(earlier);
    await handleRound(current);
  }
  decodeRound();

  // A median would hide the rounds with a major garbage collection.
  const mean = { earlier: 0, current: 0, decoding: 0 };
  for (let round = 0; round < ROUNDS; round += 1) {
    mean.earlier += (await handleRound(earlier)) / ROUNDS;
    mean.current += (await handleRound(current)) / ROUNDS;
    mean.decoding += decodeRound() / ROUNDS;
  }
  await stop(earlier);
  await stop(current);

  console.log(`concurrency ${concurrency}, in microseconds of CPU time per job`);
  console.log(`${commit}: ${mean.earlier.toFixed(1)}`);
  console.log(`this client: ${mean.current.toFixed(1)}`);
  console.log(`decoding alone: ${mean.decoding.toFixed(1)}`);
  console.log(`ratio: ${(mean.current / mean.earlier).toFixed(2)}`);
}
await client.close();
