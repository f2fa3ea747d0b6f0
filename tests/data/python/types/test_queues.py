"""A strict output with mapped files and a subset, against the broker at QWERQ_BROKER."""

import asyncio
import copy
import os
from collections.abc import Iterator
from typing import Any, Literal

import pytest

import acme_types
import queues
from acme_types.acme.money_pb2 import CURRENCY_EUR, Money
from queues import qwerq, sync
from queues.qwerq import testing
from queues.shop_pb2 import Order, Values

ORDER = Order(
    id="o-1",
    total=Money(cents=990),
    lines=[Order.Line(article="tea", quantity=2)],
    cash=CURRENCY_EUR,
)

worker = qwerq.Worker(os.environ["QWERQ_BROKER"], concurrency=2)


@worker.process(queues.VALUES, pool=qwerq.ProcessPool())
def price(message: qwerq.Message[Values]) -> Money:
    return message.body.order.total


@pytest.fixture
def q() -> Iterator[sync.Queues]:
    with sync.connect(os.environ["QWERQ_BROKER"]) as connected:
        yield connected


def test_a_process_pool_returns_a_result_of_an_existing_class(q: sync.Queues) -> None:
    async def main() -> Money | None:
        serving = asyncio.ensure_future(worker.serve())
        published = q.values.publish(Values(order=ORDER))
        result = await asyncio.to_thread(q.values.wait, published.id, 60)
        worker.stop()
        await serving
        return result

    assert asyncio.run(main()) == Money(cents=990)


def test_a_subset_is_not_published_as_the_whole_message(q: sync.Queues) -> None:
    q.orders.publish(ORDER)
    [message] = q.orders.fetch(wait=60, group=queues.Groups.Orders.BILLING)
    assert (message.body.lines[0].article, message.body.WhichOneof("payment")) == ("tea", "cash")
    body: object = message.body
    assert isinstance(body, Order)
    assert body.lines[0] == Order.Line(article="tea", quantity=0) and body != ORDER

    for forwarded in (body, copy.deepcopy(body), Order(id="o-2", total=None, lines=body.lines)):
        with pytest.raises(qwerq.RefusedError, match="consumed as a subset"):
            q.orders.publish(forwarded)
        with pytest.raises(qwerq.RefusedError, match="consumed as a subset"):
            sync.outbox.values.publish(print, Values(order=forwarded))

    assert Order.FromString(message.payload) == ORDER
    body.DiscardUnknownFields()
    q.orders.publish(body)
    message.ack()


def test_a_handler_of_a_subset_is_tested_with_a_whole_message() -> None:
    def bill(message: qwerq.Message[queues.OrdersSubset]) -> None:
        assert message.body.id == "o-1"

    order: queues.OrdersSubset = ORDER
    assert asyncio.run(testing.handle(bill, order)).acked


def test_a_queue_is_paused_counted_and_resumed(q: sync.Queues) -> None:
    payments: qwerq.BaseSyncQueue[Money, Any, Any, Any] = q.payments
    payments.pause(duration=3600)
    payments.publish_all([Money(cents=1), (Money(cents=2), {"delay": 3600})])
    assert payments.fetch() == []
    assert payments.counts() == qwerq.QueueCounts(1, 1, 0, 0, dead=0, paused=True)

    payments.resume()
    payments.fetch(wait=60)[0].reject_confirmed("forged")
    assert payments.counts() == qwerq.QueueCounts(0, 1, 0, 0, dead=1, paused=False)


def test_a_schedule_is_upserted_listed_and_deleted(q: sync.Queues) -> None:
    q.orders.upsert_schedule("acme", Order(id="old", total=None), every=3600)
    upserted = q.orders.upsert_schedule("acme", ORDER, cron="0 3 1 1 *", tz="Europe/Berlin")
    assert q.orders.schedules() == [upserted]
    assert upserted.every is None and upserted.next_run and upserted.next_run.hour == 2

    assert [q.orders.delete_schedule("acme") for _ in range(2)] == [True, False]
    with pytest.raises(qwerq.RefusedError, match="exactly one"):
        q.orders.upsert_schedule("acme", ORDER)


def test_the_contract_of_a_queue_has_a_usable_type() -> None:
    async def main() -> None:
        address = os.environ["QWERQ_BROKER"]
        async with acme_types.connect(address) as plain, queues.connect(address) as strict:
            contract: acme_types.qwerq.Contract[Money] | None = plain.payments.contract
            base: acme_types.qwerq.BaseContract[Money, Any, Any, Any] | None = plain.payments.contract
            grouped: qwerq.BaseContract[Order, Literal["billing"], Any, Any] | None
            grouped = strict.orders.contract
            assert contract is base is acme_types.PAYMENTS
            assert grouped is queues.ORDERS

    asyncio.run(main())
