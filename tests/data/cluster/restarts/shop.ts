// The TypeScript service of tests/cluster/slow_compat/fleet/restarts, which describes what it does.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { connectClient } from "./qwerq/index.js";

const [name = "", next = ""] = process.argv.slice(2);
const client = await connectClient(process.env["QWERQ_BROKER"] ?? "");

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (payload: Uint8Array): string => new TextDecoder().decode(payload);

async function untilExists(file: string): Promise<void> {
  while (!existsSync(file)) {
    await sleep(50);
  }
}

async function checkout(order: Uint8Array): Promise<Uint8Array> {
  console.error(`checkout ${text(order)}`);
  await sleep(250);
  await client.call(`charge-${next}`, order);
  await client.publish("events", bytes(`paid ${text(order)}`));
  return order;
}

async function charge(order: Uint8Array): Promise<Uint8Array> {
  console.error(`charge ${text(order)}`);
  await sleep(250);
  return order;
}

async function finish(order: string, placed: Promise<unknown>): Promise<void> {
  try {
    await Promise.all([client.call(`checkout-${next}`, bytes(order)), placed]);
    console.error(`replied ${order}`);
  } catch (error) {
    console.error(`failed ${order}: ${String(error)}`);
  }
}

await client.serve(`checkout-${name}`, checkout).ready;
await client.serve(`charge-${name}`, charge).ready;
console.log("ready");
await untilExists("start");

const orders: Promise<void>[] = [];
while (!existsSync("stop")) {
  const order = `${name}-${String(orders.length)}`;
  const receipt = await client.submit("events", bytes(`placed ${order}`));
  orders.push(finish(order, receipt.result));
  await sleep(100);
}
await Promise.all(orders);
console.log(String(orders.length));
await untilExists("close");
await client.close();
