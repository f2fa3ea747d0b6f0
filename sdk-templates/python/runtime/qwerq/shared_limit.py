"""A concurrency limit that several handlers share."""

from __future__ import annotations

import asyncio
import itertools
import threading
from asyncio import Future
from collections import deque

from .errors import invalid
from .event_loop import call_soon

__all__ = ["SharedLimit"]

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
        self._waiters: deque[Future[None]] = deque()
        # Each blocking client runs its handlers in its own event loop.
        self._lock = threading.RLock()

    @property
    def size(self) -> int:
        """The number of slots."""
        return self._size

    async def _acquire(self, stop: Future[None]) -> bool:
        """Takes a slot, first come first served. Returns False if `stop` completes first."""
        with self._lock:
            if self._free:
                self._free -= 1
                return True
            granted: Future[None] = stop.get_loop().create_future()
            self._waiters.append(granted)

        is_acquired = False
        try:
            await asyncio.wait([granted, stop], return_when=asyncio.FIRST_COMPLETED)
            is_acquired = not stop.done()
            return is_acquired
        finally:
            if not is_acquired:
                self._withdraw(granted)

    def _withdraw(self, waiter: Future[None]) -> None:
        """Removes a waiter, and passes on the slot if it was already granted one."""
        with self._lock:
            if waiter in self._waiters:
                self._waiters.remove(waiter)
            else:
                self._release()

    def _release(self) -> None:
        """Hands a slot directly to the first waiter, so that no newcomer overtakes it."""
        with self._lock:
            # A loop may have been closed without cancelling its tasks.
            first = next((one for one in self._waiters if not one.get_loop().is_closed()), None)
            if first is not None:
                self._waiters.remove(first)
                call_soon(first.get_loop(), first.set_result, None)
            else:
                self._free += 1
