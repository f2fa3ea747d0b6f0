"""Mistakes that a strict output turns into type errors. mistakes.txt has mypy's messages."""

from acme_types.acme.money_pb2 import Money
from queues import ORDERS, OrdersSubset, Queues, qwerq, sync
from queues.shop_pb2 import Order

worker = qwerq.Worker()

Order(id="o-1", total=Money(), amount=1)
Order(total=Money())
Order(id="o-1", total=Money(), lines=[Order.Line(article="tea")])
worker.handler(ORDERS, group="biling")


@worker.handler(ORDERS, group="billing")
def whole(message: qwerq.Message[Order]) -> None: ...


@worker.handler(ORDERS, group="billing")
async def partial(message: qwerq.Message[OrdersSubset]) -> None:
    print(message.body.total)
    print(message.body.lines[0].quantity)
    await worker.client.queue(ORDERS).publish(message.body)


async def use(q: Queues, blocking: sync.Queues, id: qwerq.MessageId) -> None:
    q.orders.consume(group="biling")
    blocking.orders.pause(group="biling")
    await q.orders.wait(id, 5)
    blocking.orders.wait(id, 5)
