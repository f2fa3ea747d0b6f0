"""Times as Python has them, and as the wire has them: whole milliseconds."""

from __future__ import annotations

import math
from datetime import datetime, timedelta, timezone

from .errors import invalid

__all__ = [
    "Duration",
    "date",
    "delay_milliseconds",
    "epoch_milliseconds",
    "milliseconds",
    "seconds",
]

Duration = float | timedelta
"""A length of time: seconds, or a `timedelta`."""

_MAX_MS = (1 << 63) - 1


def seconds(duration: Duration) -> float:
    """A duration in seconds."""
    length = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(length, (int, float)):
        raise TypeError(f"a length of time is seconds or a timedelta, not {type(length).__name__}")
    if not length >= 0:
        raise invalid(f"a duration cannot be {length} s")
    return length


def milliseconds(duration: Duration) -> int:
    """A duration in milliseconds; one that is not nothing does not become nothing."""
    length = seconds(duration) * 1000
    if length > _MAX_MS:
        raise invalid("a duration must end one day")
    return math.ceil(round(length, 3))


def delay_milliseconds(delay: Duration) -> int:
    """How long a message waits until it comes again. A negative delay is none: `due - time.time()`
    is one when the time has passed.
    """
    length = delay.total_seconds() if isinstance(delay, timedelta) else delay
    return 0 if isinstance(length, (int, float)) and length < 0 else milliseconds(delay)


def epoch_milliseconds(time: datetime) -> int:
    """Since 1970. A time without a zone is one of this computer's zone, as everywhere in Python."""
    if not isinstance(time, datetime):
        raise TypeError(f"a time is a datetime, not {type(time).__name__}")
    return max(0, round(time.timestamp() * 1000))


def date(ms: int) -> datetime:
    """The time, in UTC."""
    return datetime.fromtimestamp(ms / 1000, timezone.utc)
