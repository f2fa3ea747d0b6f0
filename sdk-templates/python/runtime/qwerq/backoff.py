"""How long to wait before connecting again: exponential with full jitter, so that many clients do
not come back at once.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

__all__ = ["Backoff", "Reconnect"]

GOOD_CONNECTION = 5.0
"""A connection that lasted so many seconds was a good one; the waits start small again after it."""


@dataclass(frozen=True)
class Reconnect:
    """What a client does when its connection is lost."""

    first: float = 0.1
    """The first wait is between 0 and so many seconds."""
    longest: float = 10.0
    """Later waits are between 0 and at most so many seconds."""
    attempts: int | None = None
    """Consecutive attempts before the client closes; 0: a lost connection closes it; None: no
    limit.
    """


class Backoff:
    """The waits of one client."""

    def __init__(self, policy: Reconnect) -> None:
        self._policy = policy
        self._doublings = 0
        self._failures = 0

    def next(self) -> float | None:
        """Seconds before the next attempt; None when there have been enough."""
        if self._policy.attempts is not None and self._failures >= self._policy.attempts:
            return None
        self._failures += 1
        longest = min(self._policy.first * 2**self._doublings, self._policy.longest)
        if longest < self._policy.longest:
            self._doublings += 1
        return random.random() * longest

    def connected(self) -> None:
        """An attempt succeeded. The waits stay long until the connection has proved good."""
        self._failures = 0

    def lasted(self, seconds: float) -> None:
        """A connection ended after so long."""
        if seconds >= GOOD_CONNECTION:
            self._doublings = 0
