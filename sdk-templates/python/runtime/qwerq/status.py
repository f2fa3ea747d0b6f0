"""Message status, and waiting for completion by polling, which needs no state in the broker."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from time import monotonic
from typing import Any, Generic, TypeVar

from .errors import QwerqError, UnavailableError
from .message_id import MessageId
from .progress import Progress
from .time_limit import ends_within
from .wire import MessageStatusResponse

__all__ = ["Status", "finished", "status_of"]


PAUSE_MIN = 0.01
PAUSE_MAX = 1.0
"""The initial and maximum polling intervals, in seconds."""

LAST_ANSWER = 0.25
"""Seconds allowed after the timeout for the reply to the final poll."""

# The inferred variance would be invariant, because a dataclass has `__replace__`.
R_co = TypeVar("R_co", covariant=True)


@dataclass(frozen=True)
class Status(Generic[R_co]):  # noqa: UP046
    """The status of a message in one consumer group. Newer brokers may add states and outcomes."""

    state: str
    """The message's current state.

    One of `delayed`, `waiting`, `in-flight`, `retrying`, `snoozed`, `dead-letter`, `finished`,
    `stored` (streams only) or `unknown`.
    """
    outcome: str
    """How the message finished: `acknowledged`, `dead-lettered`, `dropped` or `expired`.

    Empty if it is unfinished or no record was kept.
    """
    group: str
    """The consumer group that this status applies to, or empty if the queue has none."""
    attempt: int
    """The number of the current or next attempt; once finished, the total number of attempts."""
    progress: Progress | None
    """The latest progress report of the running handler, if any."""
    result: R_co | None
    """The decoded result that the handler returned, if any."""
    error: str
    """The final error, or else the error of the last failed attempt. Empty if there is none."""
    reason: str
    """Why the message was dead-lettered, or empty if it was not."""
    withheld: bool
    """Whether `result`, `error` and `reason` are hidden from this token.

    Reading them requires the `call` or `look` permission.
    """
    note: str
    """A human-readable explanation.

    For the state `unknown`, it explains how far back the records reach, or how to enable them.
    """


def status_of[R](answer: MessageStatusResponse, decode: Callable[[bytes], R]) -> Status[R]:
    """Converts the broker's response to a `Status`."""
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


async def finished[R](
    id: MessageId,
    timeout: float,
    ask: Callable[[], Awaitable[Status[R]]],
    published: Callable[[], Awaitable[None]],
    deadlock: str,
) -> R | None:
    """Awaits `published`, then polls until the message finishes or the broker reports failure.

    `deadlock` is a possible cause to name in the timeout error, or empty.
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
        advice = f"possible deadlock: {deadlock}" if deadlock else "it may still do so"
        raise UnavailableError(
            "timeout", f"message {id} has not finished within {timeout:g} s; {advice}"
        )
    return status.result


async def _within[R](work: Coroutine[Any, Any, R], limit: float) -> R | None:
    """Returns None on timeout. Like `time_limit.limited`, it keeps a reply that has arrived."""
    task = asyncio.ensure_future(work)
    task.add_done_callback(lambda task: task.cancelled() or task.exception())
    try:
        await ends_within(task, None if limit == float("inf") else limit)
        return task.result() if task.done() else None
    finally:
        task.cancel()
        del task  # the trace of its exception refers to this call
