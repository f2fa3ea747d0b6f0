"""Handlers that were cancelled and still run. Nobody waits for them, but they are counted, and
logged if they do not end.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from typing import Any

from .report import log, printable

__all__ = ["STUCK_AFTER", "Abandoned"]

STUCK_AFTER = 5.0
"""A handler that runs for so many seconds after its cancellation is stuck."""


class Abandoned:
    """The abandoned handlers of one queue."""

    def __init__(self, queue: str) -> None:
        self._queue = queue
        # Each has the timer that logs it.
        self.running: dict[Future[Any], asyncio.TimerHandle] = {}

    def add(self, handler: Future[Any], what: str) -> None:
        """Watches a task or a thread until it ends. `what` names its message."""
        self.running[handler] = handler.get_loop().call_later(STUCK_AFTER, self._log, what)
        handler.add_done_callback(lambda _: self.running.pop(handler).cancel())

    def _log(self, what: str) -> None:
        text = "queue %s: %s: the handler is stuck: it still runs %g s after it was cancelled"
        log.warning(text, printable(self._queue), what, STUCK_AFTER, extra={"queue": self._queue})
