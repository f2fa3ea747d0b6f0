"""What the program works on at this moment: handlers that run, and messages that it has taken and
not settled.

A client that closes waits for it. Knows no connection, so that work goes on when one is lost.
"""

from __future__ import annotations

import asyncio
from asyncio import Future

__all__ = ["Running"]


class Running:
    """All work of one client."""

    def __init__(self) -> None:
        self.count = 0
        # Nothing further is taken.
        self.is_stopping = False
        self._waiting: set[Future[None]] = set()

    def begin(self) -> None:
        """One more."""
        self.count += 1

    def end(self) -> None:
        """One less."""
        self.count -= 1
        if self.count == 0 and self._waiting:
            for waiter in self._waiting:
                if not waiter.done():
                    waiter.set_result(None)

    async def finished(self, limit: float | None = None) -> bool:
        """Waits until nothing runs any more, so many seconds at most, and says whether that is so."""
        if self.count > 0:
            waiter: Future[None] = asyncio.get_running_loop().create_future()
            self._waiting.add(waiter)
            try:
                await asyncio.wait([waiter], timeout=limit)
            finally:
                self._waiting.discard(waiter)
        return self.count == 0
