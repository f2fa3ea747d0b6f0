"""Client-generated keys that make publishes safe to resend after a restart or a failover.

Unlike user idempotency keys, they cost the broker memory per client rather than per message.
docs/reference/protocol.md specifies their format.
"""

import secrets
from typing import NamedTuple

__all__ = ["MARK", "RETRY_BUDGET", "RetryKey", "RetryKeys"]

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
        # The format of a key, for its number and the distance to the oldest pending publish.
        self._format = f"{MARK}{secrets.token_urlsafe(CLIENT_BYTES)}%d.%d".encode()
        self._next = 1
        # The first number that is not settled, and the later ones that are.
        self._first = 1
        self._settled: set[int] = set()

    @property
    def next_number(self) -> int:
        """The number of the next key."""
        return self._next

    def take(self) -> RetryKey:
        """Returns the next key.

        It encodes the distance to the oldest pending publish, so that the broker can forget earlier
        keys.
        """
        number, key = self.take_encoded()
        return RetryKey(number, key.decode())

    def take_encoded(self) -> tuple[int, bytes]:
        """Like `take`, but fast enough for every message: it returns the number and the bytes."""
        number = self._next
        self._next = number + 1
        return number, self._format % (number, number - self._first)

    def ahead(self, count: int) -> bytes:
        """Returns the key that would follow `skip(count)`. Thread-safe while none is pending."""
        return self._format % (self._next + count, 0)

    def skip(self, count: int) -> None:
        """Marks `count` keys as used and settled. No publish may be pending."""
        self._first = self._next = self._next + count

    def settle(self, *numbers: int) -> None:
        """Marks publishes as finished, so that they will never be resent."""
        first, settled = self._first, self._settled
        for number in numbers:
            if number == first:
                first += 1
            else:
                settled.add(number)
        while first in settled:
            settled.remove(first)
            first += 1
        self._first = first

    def is_kept(self, number: int) -> bool:
        """Whether the broker still knows the number, if it ever saw it."""
        return self._next - number <= NUMBERS_KEPT
