"""The mailer without a broker or a provider: pytest."""

import asyncio

import httpx
import pytest
from qwerq import testing

import mailer
from queues.shop_pb2 import Mail


@pytest.mark.parametrize(
    ("response", "settlement", "delay"),
    [
        (httpx.Response(202), "acked", None),
        (httpx.Response(429, headers={"Retry-After": "7"}), "snoozed", 7),
        (httpx.Response(429), "snoozed", 60),
        (httpx.Response(422), "rejected", None),
        (httpx.Response(503), "retried", None),
    ],
)
def test_the_answer_decides(
    monkeypatch: pytest.MonkeyPatch, response: httpx.Response, settlement: str, delay: int | None
) -> None:
    provider = httpx.AsyncClient(
        base_url="http://provider", transport=httpx.MockTransport(lambda _: response)
    )
    monkeypatch.setattr(mailer, "provider", provider)
    mail = Mail(order_id=1, tenant="acme", to="ada@example.com", subject="Your invoice")
    outcome = asyncio.run(testing.handle(mailer.send, mail))
    assert (outcome.settlement, outcome.delay) == (settlement, delay)
