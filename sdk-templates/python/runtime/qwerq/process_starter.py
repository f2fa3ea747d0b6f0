"""Finds a child process for each job before its attempt begins.

A child that cannot start is the worker's fault, not the job's. The job is released without using up
an attempt, and no hook sees it. While the handler has no child, its subscription is paused, so that
the broker delivers the messages to other workers.
"""

import asyncio
from asyncio import FIRST_COMPLETED, Future
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from math import inf
from typing import Any

from .batches import still_in_order
from .delivery import Message
from .failure import Snooze
from .process_pickle import CannotStartError
from .report import warn
from .subscription import Subscription
lazy from .process_child import Child
lazy from .process_pool import PooledHandler

__all__ = ["Starter"]

SLOW_STARTUP = 60.0
"""Seconds after which a job stops waiting for a child that is still starting."""

HUNG_STARTUP = 3600.0
"""Seconds after which a child that is still starting is killed, unless `max_lease` is longer."""

RETRY_FIRST = 0.5
RETRY_LONGEST = 30.0
"""The bounds of the delay after a failed start, in seconds. It doubles with each retry."""

Messages = Sequence[Message[Any]]


class Starter:
    """Supplies one subscription's jobs with children."""

    def __init__(
        self,
        pooled: PooledHandler,
        subscription: Subscription[Any],
        concurrency: int,
        max_lease: float,
    ) -> None:
        self.waiting: set[Message[Any]] = set()
        """The messages whose child is starting."""
        self._pooled = pooled
        self._subscription = subscription
        self._concurrency = concurrency
        self._max_lease = max_lease
        # The messages of a batch share one list, which holds their child until it is used.
        self._reserved: dict[Message[Any], list[Child]] = {}
        # The number of starts that have failed or are slow, and still go on.
        self._stalled = 0
        self._retry_delay = RETRY_FIRST
        self._retry_turn = asyncio.Lock()

    async def reserve(self, messages: Messages, on_release: Callable[[], None]) -> Messages:
        """Reserves a child, and returns the messages that can still run. `finish` must follow.

        If the child is delayed, this releases the messages, calls `on_release` and keeps waiting.
        Raises `CannotStartError` if no child will ever start.
        """
        child: Child | None = None
        held: Messages = ()
        try:
            child = self._pooled.take_ready() or await self._start_for(messages, on_release)
            if child is not None and not self._is_stopping():
                held = still_in_order([it for it in messages if it.is_held or it._lease is None])
        finally:
            if not held:
                _release(messages)
                on_release()

        if child is not None and held:
            reserved = [child]
            self._reserved.update(dict.fromkeys(held, reserved))
        elif child is not None:
            self._pooled.put_back(child)
        return held

    async def call(
        self, messages: Messages, is_batch: bool, untimed: AbstractContextManager[None]
    ) -> Any:
        """Runs the handler in the reserved child. `untimed` is entered if another has to start."""
        reserved = self._reserved.get(messages[0])
        child = reserved.pop() if reserved else None
        # The child may have died while a hook ran, or a hook may call the handler twice.
        if child is None or not child.is_usable:
            try:
                with untimed:
                    child = await self._pooled.acquire()
            except Exception as error:
                self._log_failure(error)
                raise Snooze(RETRY_FIRST) from None
        return await self._pooled.call(child, messages, is_batch, self._is_stopping)

    def finish(self, messages: Messages) -> None:
        """Ends a reservation, whose child is unused if a hook has skipped the handler."""
        for message in messages:
            if reserved := self._reserved.pop(message):
                self._pooled.put_back(reserved.pop())

    async def _start_for(self, messages: Messages, on_release: Callable[[], None]) -> Child | None:
        """Waits for a new child. Returns None if the subscription ends first."""
        failed: Future[None] = asyncio.get_running_loop().create_future()
        starting = asyncio.ensure_future(self._start(failed))
        over = asyncio.ensure_future(self._subscription._over.wait())
        ends: list[Future[Any]] = [starting, over]
        child: Child | None = None
        self.waiting.update(messages)
        try:
            limit = min(SLOW_STARTUP, self._max_lease / 2)
            await asyncio.wait([*ends, failed], timeout=limit, return_when=FIRST_COMPLETED)
            if not starting.done() and not over.done():
                if not failed.done():
                    text = (
                        f"a child process is still in its imports or initializer after {limit:g} s"
                    )
                    warn(text, queue=self._subscription.queue)
                await self._stall(messages, on_release, ends)
            if starting.done():
                child = starting.result()
            return child
        finally:
            self.waiting.difference_update(messages)
            over.cancel()
            if child is None:
                starting.cancel()
                starting.add_done_callback(self._keep_late_child)
            self._update_pause()

    def _keep_late_child(self, starting: Future[Child]) -> None:
        """Puts back the child of a start that has finished although it was cancelled."""
        if not starting.cancelled() and starting.exception() is None:
            self._pooled.put_back(starting.result())

    async def _stall(
        self, messages: Messages, on_release: Callable[[], None], ends: list[Future[Any]]
    ) -> None:
        """Hands the messages back to the broker, and waits for the first of `ends`."""
        self._stalled += 1
        try:
            # Pause first, so that the released messages are not redelivered here.
            self._update_pause()
            # A reader without a group has no leases. It has to keep its messages.
            if messages[0]._lease is not None:
                _release(messages)
                on_release()
            await asyncio.wait(ends, return_when=FIRST_COMPLETED)
        finally:
            self._stalled -= 1

    async def _start(self, failed: Future[None]) -> Child:
        """Tries until it has a child. Completes `failed` at the first failure."""
        while True:
            try:
                child = await self._acquire_in_time()
            except CannotStartError as error:
                # A program that does not await its handler never sees the exception.
                warn(str(error), queue=self._subscription.queue)
                raise
            except Exception as error:
                self._log_failure(error)
            else:
                if child.jobs == 0:
                    self._retry_delay = RETRY_FIRST
                return child

            if failed.done():
                self._retry_delay = min(2 * self._retry_delay, RETRY_LONGEST)
            else:
                failed.set_result(None)
            self._update_pause()
            # Taking turns keeps the retry rate independent of the concurrency.
            async with self._retry_turn:
                await asyncio.sleep(self._retry_delay)

    async def _acquire_in_time(self) -> Child:
        limit = None if self._max_lease == inf else max(self._max_lease, HUNG_STARTUP)
        try:
            return await asyncio.wait_for(self._pooled.acquire(), limit)
        except TimeoutError:
            raise ChildProcessError(f"startup took longer than {limit} s") from None

    def _update_pause(self) -> None:
        """Pauses the subscription while no job can run, and resumes it otherwise."""
        if self._stalled >= self._concurrency or (self._stalled and not self._pooled.has_child):
            self._subscription._pause()
        else:
            self._subscription._resume()

    def _log_failure(self, error: Exception) -> None:
        # The signal that stops the worker also ends a child that is still importing.
        if not self._is_stopping():
            text = f"the process pool cannot start a child, and will try again: {error}"
            warn(text, queue=self._subscription.queue, error=error.__cause__)

    def _is_stopping(self) -> bool:
        return self._subscription.is_over or self._subscription._is_halted


def _release(messages: Messages) -> None:
    for message in messages:
        if message.is_held:
            message.release()
