"""Keys of a client's own, for publishes that may have to go out twice: in a cluster the leader may
be gone with the answer on its way.

The broker tells such keys from the users' and keeps them in another memory: a few for each client
instead of one for each message. docs/protocol.md has their form. The caller's own idempotency keys
are not this file's.
"""

from __future__ import annotations

import secrets
from collections import deque
from typing import NamedTuple

__all__ = ["RETRY_BUDGET", "RetryKey", "RetryKeys"]

MARK = "\x01"
"""What such a key begins with."""

CLIENT_BYTES = 6
"""Random bytes that name a client, in eight characters."""

NUMBERS_KEPT = 65_536
"""The broker keeps so many of a client's latest numbers at most; what is older may be stored twice.
"""

RETRY_BUDGET = 120.0
"""For so many seconds a publish whose connection was lost is retried. The broker remembers its key
for longer.
"""


class RetryKey(NamedTuple):
    """The key of one publish."""

    number: int
    text: str


class RetryKeys:
    """Numbers a client's publishes."""

    def __init__(self) -> None:
        self._client = secrets.token_urlsafe(CLIENT_BYTES)
        # The first number that is not settled, and for each from there on whether it is.
        self._first = 1
        self._settled: deque[bool] = deque()

    def take(self) -> RetryKey:
        """The next key. It says how far back the oldest publish is whose outcome is open, so that
        the broker can forget those before it.
        """
        back = len(self._settled)
        number = self._first + back
        self._settled.append(False)
        return RetryKey(number, self._text(number, back))

    def ahead(self, count: int) -> str:
        """While no outcome is open: the key that `take` gives after `skip(count)`. This changes
        nothing, so any thread may ask.
        """
        return self._text(self._first + count, 0)

    def skip(self, count: int) -> None:
        """While no outcome is open: so many keys are used and settled."""
        self._first += count

    def _text(self, number: int, back: int) -> str:
        return f"{MARK}{self._client}{number}.{back}"

    def settle(self, number: int) -> None:
        """Its outcome is known: it will never be sent again."""
        self._settled[number - self._first] = True
        while self._settled and self._settled[0]:
            self._settled.popleft()
            self._first += 1

    def is_kept(self, number: int) -> bool:
        """Whether the broker still knows that number, if it ever saw it."""
        return self._first + len(self._settled) - number <= NUMBERS_KEPT
