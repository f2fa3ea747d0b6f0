"""Reconnect backoff: exponential with full jitter, to avoid a thundering herd."""

from __future__ import annotations

import random
from dataclasses import dataclass

__all__ = ["Backoff", "Reconnect"]

GOOD_CONNECTION = 5.0
"""Seconds that a connection must last to reset the backoff."""


@dataclass(frozen=True)
class Reconnect:
    """The reconnect policy: exponential backoff with full jitter."""

    first: float = 0.1
    """The upper bound of the first random delay, in seconds."""
    longest: float = 10.0
    """The upper bound of all later delays, in seconds."""
    attempts: int | None = None
    """The number of consecutive failed attempts after which the client closes.

    0 disables reconnecting. The default, None, retries forever.
    """


class Backoff:
    """The backoff state of one client."""

    def __init__(self, policy: Reconnect) -> None:
        self._policy = policy
        self._doublings = 0
        self._failures = 0

    def next(self) -> float | None:
        """Returns the next delay in seconds, or None if the attempts are used up."""
        if self._policy.attempts is not None and self._failures >= self._policy.attempts:
            return None
        self._failures += 1
        longest = min(self._policy.first * 2**self._doublings, self._policy.longest)
        if longest < self._policy.longest:
            self._doublings += 1
        return random.random() * longest

    def connected(self) -> None:
        """Resets the failure count. The delay resets only once the connection proves stable."""
        self._failures = 0

    def lasted(self, seconds: float) -> None:
        """Records how long a connection lasted, and resets the delay if it was stable."""
        if seconds >= GOOD_CONNECTION:
            self._doublings = 0
