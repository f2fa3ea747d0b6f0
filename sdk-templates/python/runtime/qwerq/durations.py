"""Converts between Python's time types and the protocol's whole milliseconds."""

import math
from datetime import UTC, datetime, timedelta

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
"""A duration, as a number of seconds or a `timedelta`."""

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
    """Converts a duration to milliseconds, rounding up."""
    length = seconds(duration) * 1000
    if length > _MAX_MS:
        raise invalid("the duration is too long; use a finite value below 2**63 milliseconds")
    return math.ceil(round(length, 3))


def delay_milliseconds(delay: Duration) -> int:
    """Converts a retry delay to milliseconds. A negative delay (a past due time) becomes 0."""
    length = delay.total_seconds() if isinstance(delay, timedelta) else delay
    return 0 if isinstance(length, (int, float)) and length < 0 else milliseconds(delay)


def epoch_milliseconds(time: datetime) -> int:
    """Converts to Unix milliseconds. A naive datetime is refused."""
    if not isinstance(time, datetime):
        raise TypeError(f"a time must be a datetime, not {type(time).__name__}")
    if time.utcoffset() is None:
        raise invalid(
            "the datetime has no time zone; use .replace(tzinfo=timezone.utc) if it is in UTC, "
            "or .astimezone() if it is local time"
        )
    return max(0, round(time.timestamp() * 1000))


def date(ms: int) -> datetime:
    """The time, in UTC."""
    return datetime.fromtimestamp(ms / 1000, UTC)
