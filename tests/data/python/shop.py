"""One program does with generated code what a service does: publish, consume, work, serve, call,
and the same without asyncio.
"""

import asyncio
import os

import queues
from queues import sync
from queues.qwerq import Message, RefusedError, Reject, Request, Worker
from queues.shop_pb2 import Order, Quote, QuoteRequest

BROKER, TOKEN = os.environ["QWERQ_BROKER"], os.environ["QWERQ_AUTH_TOKEN"]


class Pricing:
    """Answers the calls of a whole service."""

    async def get_quote(self, request: Request[QuoteRequest], /) -> Quote:
        return Quote(cents=100 * len(request.body.article))


async def publish_and_consume(q: queues.Queues) -> None:
    orders = [
        Order(id=f"o-{number}", tags=["new"], counts={"tea": number}, card="1234")
        for number in range(3)
    ]
    published = await q.orders.publish_all(orders, ordering_key="ada")
    assert [one.seq for one in published] == [0, 1, 2]
    seen = list[Order]()
    async for message in q.orders.consume(group="billing"):
        seen.append(message.body)
        message.ack()
        if len(seen) == len(orders):
            break
    assert seen == orders
    assert seen[0].WhichOneof("payment") == "card" and not seen[0].HasField("gift")


async def work_and_serve(q: queues.Queues) -> None:
    handled = asyncio.Queue[str]()
    worker = Worker(BROKER, token=TOKEN, on_ready=lambda: handled.put_nowait("ready"))
    worker.serve_all(queues.pricing_handlers(Pricing()))

    @worker.handler(queues.HANDLED, group="work")
    async def work(message: Message[Order]) -> None:
        await handled.put(message.body.id)
        if message.body.id == "bad":
            raise Reject("no such article")

    running = asyncio.create_task(worker.serve())
    assert await handled.get() == "ready"
    await q.handled.publish_all([Order(id="good"), Order(id="bad")])
    assert {await handled.get(), await handled.get()} == {"good", "bad"}
    quote = await q.pricing.get_quote(QuoteRequest(article="tea"))
    assert quote == await q.pricing_get_quote(QuoteRequest(article="tea")) == Quote(cents=300)
    worker.stop()
    await running
    assert [letter.body.id async for letter in q.handled.dead_letters()] == ["bad"]


async def refused(q: queues.Queues) -> None:
    try:
        await q.client.queue("orders").publish(b"\x0a\x05x")
    except RefusedError as error:
        assert error.code == "schema-violation", error
    else:
        raise AssertionError("the broker took bytes that break the contract")


def without_asyncio() -> None:
    with sync.connect(BROKER, token=TOKEN) as q:
        q.many.publish(Order(id="s-1"))
        [message] = q.many.fetch(group="sync", wait=30)
        assert message.body.id == "s-1"
        message.ack()


async def main() -> None:
    async with queues.connect(BROKER, token=TOKEN) as q:
        await publish_and_consume(q)
        await work_and_serve(q)
        await refused(q)
    await asyncio.to_thread(without_asyncio)


asyncio.run(main())
print("done")
