"""Both services without a broker: pytest."""

import asyncio

import httpx
import pytest

import shop
from billing import bill
from queues import Queues
from queues.qwerq import testing
from queues.shop.v1.order_pb2 import Order


@pytest.mark.parametrize(
    ("order", "attempt", "settlement"),
    [
        (Order(id="o-1", customer="ada", total_cents=990), 1, "acked"),
        (Order(id="o-2", customer="ada", total_cents=1990), 1, "retried"),
        (Order(id="o-2", customer="ada", total_cents=1990), 2, "acked"),
        (Order(id="o-3", customer="", total_cents=990), 1, "rejected"),
    ],
)
def test_orders_are_billed(order: Order, attempt: int, settlement: str) -> None:
    outcome = asyncio.run(testing.handle(bill, order, attempt=attempt))
    assert outcome.settlement == settlement


def test_an_order_is_published() -> None:
    async def order() -> None:
        async with testing.StandIn() as broker:
            shop.app.dependency_overrides[shop.connected] = lambda: Queues(broker.client)
            async with httpx.AsyncClient(
                transport=httpx.ASGITransport(shop.app), base_url="http://shop"
            ) as client:
                new = {
                    "customer": "ada",
                    "lines": [{"article": "tea", "quantity": 2}],
                    "total_cents": 990,
                }
                response = await client.post("/orders", json=new)
            [sent] = broker.published
            published = sent.body(Order)
            assert (response.status_code, response.json()["id"]) == (201, published.id)
            assert (sent.queue, sent.ordering_key, published.lines[0].article) == (
                "orders",
                "ada",
                "tea",
            )

    asyncio.run(order())
