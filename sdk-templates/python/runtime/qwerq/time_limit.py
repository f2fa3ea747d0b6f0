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
    """Awaits `work`, or cancels it and raises `asyncio.TimeoutError` after `limit` seconds."""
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
    try:
        return task.result()
    finally:
        del task, done, work  # the trace of the task's exception refers to this call


async def within(event: asyncio.Event, limit: float) -> bool:
    """Returns whether the event is set within `limit` seconds."""
    try:
        await limited(event.wait(), limit)
    except asyncio.TimeoutError:
        pass
    return event.is_set()
