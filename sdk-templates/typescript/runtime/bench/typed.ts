// Compares the rate of typed 1 KiB publishes with that of the client at an earlier commit, by
// default release 0.1.1: `QWERQ_BROKER=localhost:9876 npm run bench:typed [COMMIT]`.

import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { pathToFileURL } from "node:url";

import { build } from "esbuild";

import * as current from "../src/index.js";
import { ORDER, OrderSchema, registerOrder } from "./order.js";
import { BROKER, compare } from "./rounds.js";

const ROUND_MS = 1_000;
const IN_FLIGHT = 500;

type Runtime = typeof current;

/** Takes the client's sources from Git, and compiles them. */
async function runtimeAt(commit: string): Promise<Runtime> {
  const folder = "build/earlier";
  const archive = execFileSync("git", ["archive", commit, "src"], { maxBuffer: Infinity });
  mkdirSync(folder, { recursive: true });
  execFileSync("tar", ["-x", "-C", folder], { input: archive });

  await build({ entryPoints: [`${folder}/src/*.ts`], outdir: folder, format: "esm" });
  return (await import(pathToFileURL(`${folder}/index.js`).href)) as Runtime;
}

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
const earlier = await runtimeAt(commit);
await compare([commit, () => measure(earlier)], ["this client", () => measure(current)]);
