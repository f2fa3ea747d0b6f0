"""Counts running handlers and unsettled messages, across reconnects, for graceful shutdown."""

import asyncio
from asyncio import Future

from .time_limit import ends_within

__all__ = ["Running"]


class Running:
    """A counter of one client's work in progress."""

    def __init__(self) -> None:
        self.count = 0
        # Nothing further is taken.
        self.is_stopping = False
        self._waiting: set[Future[None]] = set()

    def begin(self) -> None:
        """Increments the count."""
        self.count += 1

    def end(self) -> None:
        """Decrements the count, and wakes the waiters at zero."""
        self.count -= 1
        if self.count == 0 and self._waiting:
            for waiter in self._waiting:
                if not waiter.done():
                    waiter.set_result(None)

    async def finished(self, limit: float | None = None) -> bool:
        """Returns whether the count reaches zero within `limit` seconds."""
        if self.count > 0:
            waiter: Future[None] = asyncio.get_running_loop().create_future()
            self._waiting.add(waiter)
            try:
                await ends_within(waiter, limit)
            finally:
                self._waiting.discard(waiter)
        return self.count == 0
