"""Bills orders until Ctrl-C: python billing.py."""

import os

from queues import ORDERS, Groups, qwerq
from queues.shop.v1.order_pb2 import Order

worker = qwerq.Worker(
    os.environ.get("QWERQ_BROKER", "localhost:9876"),
    on_ready=lambda: print("waiting for orders", flush=True),
)


@worker.handler(ORDERS, group=Groups.Orders.BILLING, concurrency=8)
async def bill(message: qwerq.Message[Order]) -> None:
    order = message.body
    if not order.customer:
        raise qwerq.Reject("no customer")
    # A payment provider is slow to decide about large orders.
    if order.total_cents > 1_000 and message.attempt == 1:
        raise qwerq.Retry("the payment provider wants more time", after=0.1)
    print(f"billed {order.id}, attempt {message.attempt}", flush=True)


if __name__ == "__main__":
    worker.run()
    print("stopped")
