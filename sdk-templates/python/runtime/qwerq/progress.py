"""How far a handler is. It may say so as often as it likes: a few reports a second leave, and the
last one always follows.
"""

from __future__ import annotations

from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Callable
from threading import get_ident
from time import monotonic
from typing import NamedTuple

from .event_loop import call_soon

__all__ = ["Progress", "Throttle", "progress_of"]

REPORT_PAUSE = 0.25
"""The shortest time between two reports about one message, in seconds."""

TEXT_BYTES_MAX = 256
"""As much as the broker keeps of a report's text."""


class Progress(NamedTuple):
    """What a handler has reported."""

    percent: int
    """From 0 to 100."""
    text: str = ""


def progress_of(percent: float, text: str) -> Progress:
    """A report is a hint, so an odd one, such as 101 % or no number, fails no attempt."""
    whole = int(min(percent, 100)) if percent > 0 else 0
    return Progress(
        whole,
        str(text)[:TEXT_BYTES_MAX]
        .encode("utf-8", "backslashreplace")[:TEXT_BYTES_MAX]
        .decode("utf-8", "ignore"),
    )


class Throttle:
    """Takes the reports about one message, from any thread, and passes some of them on in the event
    loop.
    """

    def __init__(
        self, loop: AbstractEventLoop, thread: int, send: Callable[[Progress], None]
    ) -> None:
        self._loop = loop
        self._thread = thread
        self._send = send
        self._last = Progress(0)
        self._sent: Progress = self._last
        self._due_at = 0.0
        # The event loop will look at `_last`.
        self._is_expected = False
        self._timer: TimerHandle | None = None

    def report(self, progress: Progress) -> None:
        """Passes it on now, or later unless another one comes."""
        self._last = progress
        if self._thread == get_ident():
            # A handler that blocks the event loop also blocks the timer.
            self._look()
        elif not self._is_expected:
            self._is_expected = True
            call_soon(self._loop, self._look)

    def _look(self) -> None:
        left = self._due_at - monotonic()
        if left <= 0:
            self.flush()
        elif self._timer is None:
            self._timer = self._loop.call_later(left, self.flush)

    def flush(self) -> None:
        """Passes on the report that waits, if one does. Only in the event loop."""
        if self._timer is not None:
            self._timer.cancel()
        # Before `_last` is read, so that a report that comes in between asks for another look.
        self._timer, self._is_expected = None, False
        last = self._last
        if last is not self._sent:
            self._sent, self._due_at = last, monotonic() + REPORT_PAUSE
            self._send(last)
