"""Tracks handlers that keep running after cancellation, and logs those that are stuck."""

import asyncio
from asyncio import Future
from typing import Any

from .report import log, printable

__all__ = ["STUCK_AFTER", "Abandoned"]

STUCK_AFTER = 5.0
"""Seconds after cancellation at which a running handler is reported as stuck."""


class Abandoned:
    """The abandoned handlers of one queue."""

    def __init__(self, queue: str) -> None:
        self._queue = queue
        # Maps each handler to the timer that reports it as stuck.
        self.running: dict[Future[Any], asyncio.TimerHandle] = {}

    def add(self, handler: Future[Any], what: str) -> None:
        """Watches a task or a thread until it ends. `what` names its message."""
        self.running[handler] = handler.get_loop().call_later(STUCK_AFTER, self._log, what)
        handler.add_done_callback(lambda _: self.running.pop(handler).cancel())

    def _log(self, what: str) -> None:
        text = "queue %s: %s: the handler is stuck: it still runs %g s after it was cancelled"
        log.warning(text, printable(self._queue), what, STUCK_AFTER, extra={"queue": self._queue})
