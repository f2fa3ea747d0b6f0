"""Client-generated keys that make publishes safe to resend after a restart or a failover.

Unlike user idempotency keys, they cost the broker memory per client rather than per message.
docs/reference/protocol.md specifies their format.
"""

from __future__ import annotations

import secrets
from collections import deque
from typing import NamedTuple

__all__ = ["RETRY_BUDGET", "RetryKey", "RetryKeys"]

MARK = "\x01"
"""The prefix that distinguishes retry keys from user keys."""

CLIENT_BYTES = 6
"""Random bytes that name a client, in eight characters."""

NUMBERS_KEPT = 65_536
"""The number of recent keys that the broker remembers per client. Older ones may duplicate."""

RETRY_BUDGET = 120.0
"""Seconds to keep resending after a disconnect. The broker remembers keys for longer."""


class RetryKey(NamedTuple):
    """The key of one publish."""

    number: int
    text: str


class RetryKeys:
    """Numbers a client's publishes."""

    def __init__(self) -> None:
        self._prefix = MARK + secrets.token_urlsafe(CLIENT_BYTES)
        # The first number that is not settled, and for each from there on whether it is.
        self._first = 1
        self._settled: deque[bool] = deque()

    def take(self) -> RetryKey:
        """Returns the next key.

        It encodes the distance to the oldest pending publish, so that the broker can forget earlier
        keys.
        """
        back = len(self._settled)
        number = self._first + back
        self._settled.append(False)
        fields = number, f"{self._prefix}{number}.{back}"
        # The constructor of a named tuple would take as long as the rest of this method.
        return tuple.__new__(RetryKey, fields)  # pyright: ignore[reportUnknownMemberType]

    def ahead(self, count: int) -> str:
        """Returns the key that would follow `skip(count)`. Thread-safe while none is pending."""
        return f"{self._prefix}{self._first + count}.0"

    def skip(self, count: int) -> None:
        """Marks `count` keys as used and settled. No publish may be pending."""
        self._first += count

    def settle(self, number: int) -> None:
        """Marks a publish as finished, so that it will never be resent."""
        settled = self._settled
        settled[number - self._first] = True
        while settled and settled[0]:
            settled.popleft()
            self._first += 1

    def is_kept(self, number: int) -> bool:
        """Whether the broker still knows that number, if it ever saw it."""
        return self._first + len(self._settled) - number <= NUMBERS_KEPT
