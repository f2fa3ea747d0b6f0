"""The state and the error of `StandIn.drain`."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import NamedTuple

from .client import Client
from .hooks import Hooks
from .message_id import MessageId
from .stand_in_messages import Kept
from .stand_in_state import Errors
from .worker import Worker

__all__ = ["DRAIN_LIMIT", "Drain", "DrainError", "FailedJob", "running"]

DRAIN_LIMIT = 1000
"""The default number of deliveries that a drain may make beyond its initial backlog."""


class FailedJob(NamedTuple):
    """A message that was rejected or ran out of attempts."""

    queue: str
    id: MessageId
    error: str
    """The error of its last attempt."""


class DrainError(AssertionError):
    """Raised by `drain` if jobs have failed permanently, or if the work does not end.

    Its `__cause__` is the exception of the first failed job whose handler raised one.
    """

    def __init__(self, message: str, failures: Sequence[FailedJob] = ()) -> None:
        super().__init__(message)
        self.failures = failures
        """The failed jobs, in publish order."""


class Drain:
    """A drain in progress."""

    def __init__(self, deliveries: int) -> None:
        self._deliveries_left = deliveries
        self._refused: Kept | None = None
        self.idle: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Completes when no message is in flight and none can be delivered."""

    def admits(self, kept: Kept) -> bool:
        """Counts a delivery, and returns False if it would exceed the limit."""
        if self._deliveries_left <= 0:
            self._refused = kept
            return False
        self._deliveries_left -= 1
        return True

    def check(self, failed: Sequence[Kept], errors: Errors) -> None:
        """Raises `DrainError` if the limit was reached or jobs have failed."""
        failures = [FailedJob(kept.sent.queue, kept.sent.id, kept.error) for kept in failed]
        if (kept := self._refused) is not None:
            last_error = f" (last error: {kept.error})" if kept.error else ""
            raise DrainError(
                f"the work in queue {kept.sent.queue} does not end{last_error}; a job publishes "
                "itself or is retried forever, or the test needs a higher `limit`",
                failures,
            ) from _first_exception([kept, *failed], errors)
        if failures:
            lines = "".join(f"\n  {job.queue} {job.id}: {job.error}" for job in failures)
            raise DrainError(f"jobs have failed:{lines}", failures) from _first_exception(
                failed, errors
            )


def _first_exception(jobs: Sequence[Kept], errors: Errors) -> BaseException | None:
    for job in jobs:
        if (error := errors.get((bytes(job.sent.id), job.error))) is not None:
            return error
    return None


@asynccontextmanager
async def running(
    worker: Worker, connect: Callable[[Sequence[Hooks]], Client]
) -> AsyncGenerator[asyncio.Future[None]]:
    """Runs a worker on a client from `connect`, unless it already runs, and yields its task."""
    async with AsyncExitStack() as stack:
        if worker._run is not None:
            task = worker._run._task
        else:
            if not isinstance(worker._address, Client):
                stack.callback(setattr, worker, "_address", worker._address)
                worker._address = connect(worker._options.get("hooks") or ())
                stack.push_async_callback(worker._address.close)
            task = asyncio.ensure_future(worker.serve())
            stack.push_async_callback(_stop, worker, task)

        while not task.done() and not (worker._run is not None and worker._run.is_open):  # noqa: ASYNC110
            await asyncio.sleep(0)
        yield task


async def _stop(worker: Worker, task: asyncio.Future[None]) -> None:
    # Stopping a worker that has ended would also stop its next run.
    if not task.done():
        worker.stop()
    await task
