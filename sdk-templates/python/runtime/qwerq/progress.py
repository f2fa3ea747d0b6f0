"""Progress reports, throttled to a few per second. The last report is always sent."""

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
"""The broker's size limit for this text, in bytes."""


class Progress(NamedTuple):
    """A handler's progress report; see `Message.progress`."""

    percent: int
    """The completed share of the work, from 0 to 100."""
    text: str = ""


def progress_of(percent: float, text: str) -> Progress:
    """Builds a report. Values such as 101 or NaN are clamped rather than failing the attempt."""
    whole = int(min(percent, 100)) if percent > 0 else 0
    return Progress(
        whole,
        str(text)[:TEXT_BYTES_MAX]
        .encode("utf-8", "backslashreplace")[:TEXT_BYTES_MAX]
        .decode("utf-8", "ignore"),
    )


class Throttle:
    """Rate-limits one message's reports from any thread, and sends them in the event loop."""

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
        """Sends the report now, or later unless a newer one replaces it."""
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
