// Compares the client's checked encoding of a nested 1 KiB message with the unchecked encoding of
// protobuf-es: `npm run bench:encode`. It fails if the client takes over 10% more CPU time.

import assert from "node:assert/strict";

import { create, toBinary } from "@bufbuild/protobuf";

import { encoder } from "../src/message_encoder.js";
import { ORDER, OrderSchema } from "./order.js";

const ROUNDS = 5;
const MESSAGES_PER_ROUND = 2_000;
const RATIO_MAX = 1.1;

/** Returns the CPU time per message in the fastest round, in microseconds. */
function measure(run: () => Uint8Array): number {
  const rounds = Array.from({ length: ROUNDS }, () => {
    const start = process.cpuUsage();
    for (let count = 0; count < MESSAGES_PER_ROUND; count += 1) {
      run();
    }
    const { user, system } = process.cpuUsage(start);
    return (user + system) / MESSAGES_PER_ROUND;
  });
  return Math.min(...rounds);
}

const encode = encoder(OrderSchema);
const unchecked = measure(() => toBinary(OrderSchema, create(OrderSchema, ORDER)));
const checked = measure(() => encode(ORDER));

console.log(`message: ${encode(ORDER).length} bytes`);
console.log(`protobuf-es, unchecked: ${unchecked.toFixed(1)} µs`);
console.log(`client, checked: ${checked.toFixed(1)} µs, ratio ${(checked / unchecked).toFixed(2)}`);
assert.ok(checked <= unchecked * RATIO_MAX, "the checks cost more than 10%");
