"""Where a message stands, and waiting for its end. The client asks again and again, so the broker
keeps nothing for those who wait.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from time import monotonic
from typing import Any, Generic, TypeVar

from .errors import QwerqError, UnavailableError
from .message_id import MessageId
from .progress import Progress
from .wire import MessageStatusResponse

__all__ = ["Status", "finished", "status_of"]

R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

PAUSE_MIN = 0.01
PAUSE_MAX = 1.0
"""The first and the longest pause between two questions, in seconds."""

LAST_ANSWER = 0.25
"""The last question, at the timeout, has so many seconds for its answer."""


@dataclass(frozen=True)
class Status(Generic[R_co]):
    """Where a message stands in one group. A broker that is newer than this client may send other
    words.
    """

    state: str
    """`delayed`, `waiting`, `in-flight`, `retrying`, `snoozed`, `dead-letter`, `finished`, in a
    stream `stored`, or `unknown`.
    """
    outcome: str
    """`acknowledged`, `dead-lettered`, `dropped` or `expired`; empty: it has not ended, or no
    record says how.
    """
    group: str
    """The group that this is about; empty: the queue has none."""
    attempt: int
    """The attempt that runs, or else the next one. After the end: how many it has had."""
    progress: Progress | None
    """The last report of the handler that has the message now."""
    result: R_co | None
    """What its handler has returned."""
    error: str
    """The error that ended it, or else that of its last failed attempt; empty: none."""
    reason: str
    """The reason of its dead letter; empty: it became none."""
    withheld: bool
    """The token has neither `call` nor `look`, so `result`, `error` and `reason` are left out."""
    note: str
    """A sentence for people. For `unknown` it says how far back the records reach, or how to switch
    them on.
    """


def status_of(answer: MessageStatusResponse, decode: Callable[[bytes], R]) -> Status[R]:
    """What the broker's answer says."""
    progress = None if answer.percent is None else Progress(answer.percent, answer.progress_text)
    result = None if answer.result is None else decode(answer.result)
    return Status(
        answer.state,
        answer.outcome,
        answer.group,
        answer.attempt,
        progress,
        result,
        answer.error,
        answer.reason,
        answer.withheld,
        answer.note,
    )


async def finished(
    id: MessageId,
    timeout: float,
    ask: Callable[[], Awaitable[Status[R]]],
    published: Callable[[], Awaitable[None]],
) -> R | None:
    """Asks until the message is finished. The broker answers with an error when that cannot come.
    `published` waits until it has arrived.
    """
    deadline = monotonic() + timeout

    async def poll() -> Status[R] | None:
        await published()
        pause = PAUSE_MIN
        while True:
            try:
                if (status := await ask()).state == "finished":
                    return status
            except QwerqError as error:
                if not error.retryable:
                    raise
            if (left := deadline - monotonic()) <= 0:
                return None
            await asyncio.sleep(min(pause, left))
            pause = min(pause * 1.5, PAUSE_MAX)

    status = await _within(poll(), timeout + LAST_ANSWER)
    if status is None:
        raise UnavailableError(
            "timeout", f"message {id} has not finished within {timeout:g} s; it may still do so"
        )
    return status.result


async def _within(work: Coroutine[Any, Any, R], limit: float) -> R | None:
    """None: the time has passed. `asyncio.wait_for` can lose a cancellation before Python 3.12."""
    task = asyncio.ensure_future(work)
    task.add_done_callback(lambda task: task.cancelled() or task.exception())
    try:
        await asyncio.wait([task], timeout=None if limit == float("inf") else limit)
        return task.result() if task.done() else None
    finally:
        task.cancel()
