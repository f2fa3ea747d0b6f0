"""Reads the orders that the Rust publisher sends from its own field types."""

import os
from datetime import UTC
from uuid import UUID

import queues
from queues import qwerq
from queues.shop.v1.shop_pb2 import Order, Shipping

worker = qwerq.Worker(os.environ.get("QWERQ_BROKER", "localhost:9876"))


@worker.handler(queues.ORDERS_CREATED, group="packing")
async def pack(message: qwerq.Message[Order]) -> None:
    order = message.body
    placed_at = order.placed_at.ToDatetime(UTC)
    shipping = Shipping.Name(order.shipping)
    print(
        f"packed {UUID(order.id)}: {order.total_cents} cents, {shipping}, "
        f"placed at {placed_at:%Y-%m-%d %H:%M:%S}",
        flush=True,
    )


if __name__ == "__main__":
    worker.run()
