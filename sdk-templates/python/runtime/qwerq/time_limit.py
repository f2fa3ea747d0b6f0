"""Waiting with a time limit.

Before Python 3.12, `asyncio.wait_for` ignores a cancellation that comes just as the work ends. A
client that reconnects would then go on for ever, and its program would not end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

__all__ = ["limited", "within"]

T = TypeVar("T")


async def limited(work: Awaitable[T], limit: float) -> T:
    """Waits for the work, so many seconds at most. Then it cancels the work, and raises
    asyncio.TimeoutError.
    """
    task = asyncio.ensure_future(work)
    # After a cancellation nobody asks for its error.
    task.add_done_callback(lambda task: task.cancelled() or task.exception())
    try:
        done, _ = await asyncio.wait([task], timeout=limit)
    finally:
        if task.cancel():
            await asyncio.wait([task])
    if not done and task.cancelled():
        raise asyncio.TimeoutError()
    return task.result()


async def within(event: asyncio.Event, limit: float) -> bool:
    """Waits for the event, so many seconds at most, and says whether it has happened."""
    try:
        await limited(event.wait(), limit)
    except asyncio.TimeoutError:
        pass
    return event.is_set()
