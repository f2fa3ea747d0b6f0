"""What a program learns when its client gives up reconnecting."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
import support

import qwerq

Run = Callable[[Coroutine[Any, Any, Any]], Any]
Consumer = Callable[[qwerq.Client], Awaitable[object]]


async def worker(client: qwerq.Client) -> None:
    running = qwerq.Worker(client)
    running.handler("orders")(lambda message: None)
    await running.serve()


async def batches(client: qwerq.Client) -> None:
    await client.queue("orders").handle_batches(lambda messages: None).wait()


async def loop(client: qwerq.Client) -> None:
    async for message in client.queue("orders").consume():
        message.ack()


async def responder(client: qwerq.Client) -> None:
    await client.service("prices").serve(lambda request: request.body).wait()


@pytest.mark.parametrize("consume", [worker, batches, loop, responder])
def test_a_consumer_raises_the_refusal_of_its_token(
    run: Run, tmp_path: Path, consume: Consumer
) -> None:
    async def main(address: str) -> None:
        async with qwerq.connect(address) as client:
            with pytest.raises(qwerq.RefusedError, match="unauthorized"):
                await asyncio.wait_for(consume(client), support.WAIT_TIMEOUT)

    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"expect": "CONSUME"},
        {"answer": "CONSUME_ACK"},
        {"drop": {}},
        {"accept": {"refuse": {"code": 1016, "name": "unauthorized"}}},
    ]
    with support.broker(tmp_path, steps) as address:
        run(main(address))
