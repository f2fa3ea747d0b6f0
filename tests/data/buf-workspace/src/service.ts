// Adds a fee to one checked order over gRPC, and publishes it as packed.

// The declarations of Connect need HeadersInit.
/// <reference lib="dom" />

import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";

import { Pricing } from "./gen/acme/shop/v1/order_pb.js";
import { connect } from "./queues/index.js";

const baseUrl = `http://${String(process.env["PRICING"])}`;
const pricing = createClient(Pricing, createGrpcTransport({ baseUrl }));
const q = await connect(String(process.env["QWERQ_BROKER"]));

for await (const message of q.checked.consume()) {
  const { order, status } = message.body;
  if (order === undefined) {
    throw new Error("the shipment has no order");
  }
  console.log(order.id, String(order.total?.cents), status?.message);
  await q.packed.publish(await pricing.addFee(order));
  message.ack();
  break;
}
await q.client.close();
