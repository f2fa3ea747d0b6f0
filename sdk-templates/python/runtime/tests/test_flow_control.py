"""Lanes, priorities and delay keys: what only this client has, and its stand-in for a broker. The
rules of all languages are cases of the suite.
"""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from support import broker

import qwerq
from qwerq import testing

Run = Callable[[Coroutine[Any, Any, Any]], Any]


@pytest.mark.parametrize(
    "options",
    [
        *({"priority": value} for value in (2.5, -1, 2**32, "9", True, False)),
        {"lane": 0},
        {"delay_key": b"k"},
    ],
)
def test_a_value_that_the_wire_would_bend_is_refused(options: Any, run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue("q")
            with pytest.raises(qwerq.RefusedError, match=r"use a whole number|must be text"):
                await queue.publish_atomic([b"a", (b"b", options)])
            assert not await queue.cancel("k"), "a refused message holds up no cancel"
            assert stand_in.published == []

    run(main())


def test_the_stand_in_replaces_and_cancels_delayed_messages(run: Run) -> None:
    async def main() -> None:
        async with testing.StandIn() as stand_in:
            queue = stand_in.client.queue("q")
            receipts = [
                await queue.publish(b"%d" % n, delay=60, delay_key=key, lane="acme", priority=0)
                for n, key in enumerate("aab")
            ]
            assert [receipt.replaced for receipt in receipts] == [False, True, False]
            assert [await queue.cancel_by_id(str(receipts[2].id)) for _ in range(2)] == [
                True,
                False,
            ]
            # The task has not run yet, but the program has published.
            publishing = asyncio.ensure_future(queue.publish(b"3", delay=60, delay_key="c"))
            assert [await queue.cancel("c") for _ in range(2)] == [True, False]
            await publishing
            assert [
                (sent.payload, sent.lane, sent.priority, sent.delay_key)
                for sent in stand_in.delayed
            ] == [(b"1", "acme", 0, "a")]

    run(main())


def test_a_handler_under_test_sees_lane_and_priority(run: Run) -> None:
    async def tell(message: qwerq.Message[bytes]) -> None:
        message.reject(f"{message.lane} {message.priority} {message.delay_key}")

    async def main() -> None:
        assert (await testing.handle(tell, b"a")).reason == " 4 "
        assert (
            await testing.handle(tell, b"a", lane="acme", priority=0, delay_key="k")
        ).reason == "acme 0 k"
        async with testing.StandIn() as stand_in:
            handling = stand_in.client.queue("q").handle(tell)
            assert (
                await stand_in.deliver("q", b"a", lane="acme", priority=0, delay_key="k")
            ).reason == "acme 0 k"
            await handling.stop()

    run(main())


def test_the_blocking_client_cancels(tmp_path: Path) -> None:
    steps: list[dict[str, Any]] = [
        {"accept": {}},
        {"publishes": [{"lane": "acme", "priority": 0, "delay_key": "k"}]},
        {"expect": "CANCEL_DELAYED", "with": {"delay_key": "k"}},
        {"answer": "DELAYED_CANCELLED", "with": {"removed": True}},
        {"expect": "CANCEL_DELAYED", "with": {"id": "message-0"}},
        {"answer": "DELAYED_CANCELLED"},
    ]
    with broker(tmp_path, steps) as address, qwerq.SyncClient(address) as client:
        queue = client.queue("q")
        published = queue.publish(b"a", lane="acme", priority=0, delay=60, delay_key="k")
        assert (queue.cancel("k"), queue.cancel_by_id(published.id)) == (True, False)
