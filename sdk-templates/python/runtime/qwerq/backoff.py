"""Reconnect backoff: exponential with full jitter, to avoid a thundering herd."""

import random
from dataclasses import dataclass
from time import monotonic

__all__ = ["Backoff", "Reconnect"]

GOOD_CONNECTION = 5.0
"""Seconds that a connection must last to reset the backoff."""

HANDOVER_GAP = 1.0
"""Seconds that a connection made without delay must last before the next one has no delay."""

FAILOVER = 3.0
"""Seconds after the loss of a cluster's leader during which attempts are frequent."""

FAILOVER_PAUSE = 0.1
"""The longest delay between those attempts."""

CLAIM_PAUSE = 1.0
"""The longest delay while there are leases to claim, which the broker reserves only briefly."""

OUTAGE_PAUSE = 1.0
"""The longest delay while no broker is ready, unless the program has set a policy."""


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

    def __init__(self, policy: Reconnect | None) -> None:
        # Whether the program has left the delays to the client.
        self.is_default = policy is None
        self._policy = policy or Reconnect()
        self._doublings = 0
        self._failures = 0
        self._has_hurried = False
        self._is_immediate = False
        self._failover_until = 0.0

    def hurry(self, *, is_failover: bool) -> None:
        """Adds an attempt without delay, and frequent ones during a failover.

        Does nothing if that has just led to a short-lived connection.
        """
        if not self._has_hurried and self._policy.attempts != 0:
            self._has_hurried = self._is_immediate = True
            self._failover_until = monotonic() + FAILOVER if is_failover else 0.0

    def extra(self) -> float | None:
        """Returns the delay of an attempt added by `hurry`, which the policy does not count."""
        if self._is_immediate:
            self._is_immediate = False
            return 0.0
        return random.random() * FAILOVER_PAUSE if monotonic() < self._failover_until else None

    def next(self, *, has_claims: bool = False, is_outage: bool = False) -> float | None:
        """Returns the next delay in seconds, or None if the attempts are used up.

        `is_outage` means that the last attempt found no broker that was ready.
        """
        if self._policy.attempts is not None and self._failures >= self._policy.attempts:
            return None
        self._failures += 1
        longest = min(self._policy.first * 2**self._doublings, self._policy.longest)
        if is_outage and self.is_default and longest > OUTAGE_PAUSE:
            longest = OUTAGE_PAUSE
        elif longest < self._policy.longest:
            self._doublings += 1
        # Shorter delays would make a client with limited attempts give up sooner.
        if has_claims and self._policy.attempts is None:
            longest = min(longest, CLAIM_PAUSE)
        return random.random() * longest

    def connected(self) -> None:
        """Resets the failure count. The delay resets only once the connection proves stable."""
        self._failures = 0

    def lasted(self, seconds: float) -> None:
        """Records how long a connection lasted, and resets the delay if it was stable."""
        self._has_hurried = self._has_hurried and seconds < HANDOVER_GAP
        self._failover_until = 0.0
        if seconds >= GOOD_CONNECTION:
            self._doublings = 0
