"""Waiting with a time limit."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any

from qwerq.time_limit import limited

Run = Callable[[Coroutine[Any, Any, Any]], Any]


def test_a_reply_that_arrives_while_the_loop_is_blocked_past_the_limit_counts(run: Run) -> None:
    async def request() -> str:
        loop = asyncio.get_running_loop()
        reply: asyncio.Future[str] = loop.create_future()
        # The reply and the timeout are both due in the turn after the blocking call.
        loop.call_soon(reply.set_result, "reply")
        time.sleep(0.02)  # noqa: ASYNC251
        return await reply

    assert run(limited(request(), 0.01)) == "reply"
