"""Waiting with a time limit."""

import asyncio
from collections.abc import Awaitable
from typing import Any

__all__ = ["ends_within", "limited", "within"]


async def limited[T](work: Awaitable[T], limit: float) -> T:
    """Awaits `work`, or cancels it and raises `TimeoutError` after `limit` seconds.

    A reply that arrives while the event loop is blocked past the limit still counts.
    `asyncio.timeout` and `asyncio.wait_for` would discard it.
    """
    task = asyncio.ensure_future(work)
    # After a cancellation nobody asks for its error.
    task.add_done_callback(lambda task: task.cancelled() or task.exception())
    try:
        done = await ends_within(task, limit)
    finally:
        if task.cancel():
            await ends_within(task, None)
    if not done and task.cancelled():
        raise TimeoutError()
    try:
        return task.result()
    finally:
        del task, work  # the trace of the task's exception refers to this call


async def ends_within(future: asyncio.Future[Any], limit: float | None) -> bool:
    """Returns whether `future` is done within `limit` seconds. It never cancels `future`.

    The frame of `asyncio.wait` refers to the calling task. If that task is cancelled, its error
    forms a cycle with it, which keeps the caller's local variables alive.
    """
    ended = asyncio.Event()

    def end(_: object) -> None:
        ended.set()

    future.add_done_callback(end)
    timer = None if limit is None else asyncio.get_running_loop().call_later(limit, ended.set)
    try:
        await ended.wait()
    finally:
        future.remove_done_callback(end)
        if timer is not None:
            timer.cancel()
    return future.done()


async def within(event: asyncio.Event, limit: float) -> bool:
    """Returns whether the event is set within `limit` seconds."""
    try:
        async with asyncio.timeout(limit):
            await event.wait()
    except TimeoutError:
        pass
    return event.is_set()
