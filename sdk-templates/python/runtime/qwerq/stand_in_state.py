"""The state that a test broker shares with its clients, and clocks that a test cannot freeze."""

import sys
import threading
from asyncio import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field
from time import monotonic

from .event_loop import call_soon

__all__ = ["Errors", "UnderTest", "real_monotonic", "wait_in_real_time"]

Errors = dict[tuple[bytes, str], BaseException]
"""The exceptions of handlers, by message ID and by the reason that the broker received."""


@dataclass
class UnderTest:
    """Marks a client as connected to a `StandIn`."""

    inline_pools: bool | None
    """Whether pooled handlers run in the test's process, or None if the test has not chosen."""
    errors: Errors = field(default_factory=Errors)


def real_monotonic() -> float:
    """Like `time.monotonic`, even while freezegun has replaced it."""
    return float(getattr(sys.modules.get("freezegun.api"), "real_monotonic", monotonic)())


async def wait_in_real_time(future: Future[None], limit: float) -> None:
    """Waits up to `limit` seconds for a future, even if the event loop's clock is frozen."""
    loop = future.get_loop()
    elapsed: Future[None] = loop.create_future()
    seconds = min(limit, threading.TIMEOUT_MAX)
    timer = threading.Timer(seconds, call_soon, (loop, elapsed.set_result, None))
    timer.daemon = True
    timer.start()
    try:
        await wait([future, elapsed], timeout=limit, return_when=FIRST_COMPLETED)
    finally:
        timer.cancel()
