// Takes orders. It needs no broker: the relay moves each committed message there.

import { type JsonValue, fromJson } from "@bufbuild/protobuf";

import { outbox } from "./queues/index.js";
import { type Order, OrderSchema } from "./queues/shop_pb.js";

/** One connection to PostgreSQL. */
export interface Connection {
  query(statement: string, parameters?: unknown[]): Promise<{ rowCount: number | null }>;
}

/** The JSON is no order, or its id is taken. */
export class WrongOrder extends Error {}

/** Saves an order and publishes it, or does neither. */
export async function placeOrder(db: Connection, json: JsonValue): Promise<{ placed: string }> {
  const order = parse(json);
  await db.query("begin");
  try {
    const insert = "insert into orders (id, tenant, email, total_cents) values ($1, $2, $3, $4) on conflict do nothing";
    const { rowCount } = await db.query(insert, [order.id, order.tenant, order.email, order.totalCents]);
    if (rowCount === 0) throw new WrongOrder(`order ${order.id} exists already`);
    // This checks the rules of shop.proto.
    await outbox.orders.publish(db, order);
    await db.query("commit");
    return { placed: String(order.id) };
  } catch (error) {
    await db.query("rollback");
    throw error;
  }
}

function parse(json: JsonValue): Order {
  try {
    return fromJson(OrderSchema, json);
  } catch (error) {
    throw new WrongOrder((error as Error).message);
  }
}
