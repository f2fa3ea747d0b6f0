// Ships orders until it is told to stop, or until it has shipped so many: `npm run shipper -- 8`.
//
// What does not fit into one parcel is rejected, and becomes a dead letter.

import { type Delivery, type Order, connect } from "./queues/index.js";

/** How many pieces of an article fit into one parcel. */
const PIECES_MAX = 4;

const count = Number(process.argv[2] ?? Infinity);

await using queues = await connect(process.env["QWERQ_BROKER"] ?? "localhost:9876", { worker: true });
let shipped = 0;
for await (const order of queues.orders.consume({ group: "shipping" })) {
  shipped += ship(order) ? 1 : 0;
  if (shipped === count) {
    break;
  }
}
console.log(`shipped ${shipped} orders`);

/** Whether it was shipped. */
function ship(order: Delivery<Order>): boolean {
  const { id, lines } = order.body;
  const tooMany = lines.find((line) => line.quantity > PIECES_MAX);
  if (tooMany !== undefined) {
    const reason = `${tooMany.quantity} ${tooMany.article} do not fit into one parcel`;
    order.reject(reason);
    console.log(`cannot ship ${id}: ${reason}`);
    return false;
  }
  order.ack();
  console.log(`shipped ${id}`);
  return true;
}
