"""A concurrency limit that several handlers share."""

from __future__ import annotations

import asyncio
import itertools
import threading
from asyncio import Future
from collections import deque

from .errors import invalid
from .event_loop import call_soon, running_loop

__all__ = ["SharedLimit", "wake"]

_ids = itertools.count(1)


class SharedLimit:
    """Limits how many calls of several handlers run at once. Their queues take turns.

    A message that waits for a slot uses up neither an attempt nor its handler's timeout, and the
    broker can move it to an idle worker.

    Example::

        gpu = qwerq.SharedLimit(1)
        client.queue("faces").handle(print, limit=gpu)
        client.queue("captions").handle(print, limit=gpu)
    """

    def __init__(self, size: int) -> None:
        """Creates a limit with `size` slots. Raises `RefusedError` if that is less than 1."""
        if not isinstance(size, int) or size < 1:
            raise invalid(f"a concurrency limit cannot be {size!r}; use 1 or more")
        self._size = size
        self._id = next(_ids)
        self._free = size
        # The number of calls so far; see `subscription.CAREFUL_COUNT`.
        self._calls = 0
        self._last_call_at = 0.0
        self._waiters: deque[Future[None]] = deque()
        # Each blocking client runs its handlers in its own event loop.
        self._lock = threading.RLock()

    @property
    def size(self) -> int:
        """The number of slots."""
        return self._size

    def _acquire(self, loop: asyncio.AbstractEventLoop) -> Future[None] | None:
        """Takes a free slot, or else returns a future that completes once one is granted.

        A caller that stops waiting must pass the future to `_withdraw`.
        """
        with self._lock:
            if self._free:
                self._free -= 1
                return None
            granted: Future[None] = loop.create_future()
            self._waiters.append(granted)
            return granted

    def _withdraw(self, waiter: Future[None] | None) -> None:
        """Undoes `_acquire`: leaves the line, or passes on a slot that was already granted."""
        with self._lock:
            if waiter is not None and waiter in self._waiters:
                self._waiters.remove(waiter)
            else:
                self._release()

    def _release(self) -> None:
        """Hands a slot directly to the first waiter, so that no newcomer overtakes it."""
        with self._lock:
            for waiter in self._waiters:
                loop = waiter.get_loop()
                # A loop may have been closed without cancelling its tasks.
                if loop.is_closed():
                    continue
                self._waiters.remove(waiter)
                if loop is running_loop():
                    wake(waiter)
                else:
                    call_soon(loop, wake, waiter)
                return
            self._free += 1


def wake(waiter: Future[None]) -> None:
    """Completes a future, unless it is already done or cancelled."""
    if not waiter.done():
        waiter.set_result(None)
