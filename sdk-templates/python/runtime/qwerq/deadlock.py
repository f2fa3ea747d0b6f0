"""Detects a handler that waits for a job which needs the handler's own slot.

Another process may still run that job, so the wait is only reported, and never refused.
"""

import threading
from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar

from .report import warn
from .unawaited import Calls, current_calls

__all__ = ["SlotWaits", "current_slots", "waiting_for"]


class SlotWaits:
    """Counts the waiting calls of a shared limit, or of a handler without one."""

    def __init__(self, size: int) -> None:
        self.size = size
        # The queues whose handlers take these slots.
        self.queues: set[str] = set()
        # The number of pending waits of each handler call.
        self._calls: dict[Calls, int] = {}
        self._lock = threading.Lock()

    def count(self, call: Calls, change: int) -> int:
        """Adds or removes a wait, and returns the number of calls that wait."""
        with self._lock:
            if waits := self._calls.pop(call, 0) + change:
                self._calls[call] = waits
            return len(self._calls)


current_slots: ContextVar[SlotWaits | None] = ContextVar("qwerq slots", default=None)
"""The slots of which the current handler holds one."""


@contextmanager
def waiting_for(queue: str, call: Calls | None = None) -> Generator[str]:
    """Records a wait for a job of `queue`, and logs when the calls in all slots wait.

    Yields an explanation if the caller holds a slot that the job needs, or else an empty string.
    `call` identifies a handler call that runs in another process.
    """
    slots, call = current_slots.get(), call or current_calls.get()
    if slots is None or call is None or call.is_over or queue not in slots.queues:
        yield ""
        return

    cause = (
        f"the waiting handler holds a slot of the concurrency limit ({slots.size}) that queue "
        f"{queue} needs too; run that job under another limit"
    )
    try:
        if slots.count(call, 1) >= slots.size:
            warn(
                "possible deadlock: every slot is held by a handler that waits for another job: "
                + cause,
                queue=queue,
            )
        yield cause
    finally:
        slots.count(call, -1)
