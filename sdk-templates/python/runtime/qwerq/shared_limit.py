"""A concurrency limit that several handlers share.

Each handler has at most one place in line, so queues take turns. With weights, the turns follow
smooth weighted round-robin. That needs every busy handler in line whenever a slot is granted, so a
handler rejoins the line as it takes a slot, and the next slot is granted only after that.
"""

import asyncio
import itertools
import threading
from asyncio import Future

from .deadlock import SlotWaits
from .errors import invalid
from .event_loop import call_soon, running_loop
from .report import warn_once

__all__ = ["Share", "SharedLimit", "checked_weight", "limit_for", "warn_if_ignored"]

WEIGHT_MAX = 1000

_ids = itertools.count(1)


class SharedLimit:
    """Limits how many calls of several handlers run at once. Their queues take turns.

    A handler's `weight` sets its share of the turns. A message that waits for a slot uses up
    neither an attempt nor its handler's timeout, and the broker can move it to an idle worker.

    Example::

        gpu = qwerq.SharedLimit(1)
        client.queue("faces").handle(print, limit=gpu)
        client.queue("captions").handle(print, limit=gpu)
    """

    def __init__(self, size: int) -> None:
        """Creates a limit with `size` slots. Raises `RefusedError` if that is less than 1."""
        if not isinstance(size, int) or size < 1:
            raise invalid(f"a concurrency limit cannot be {size!r}; use 1 or more")
        self._size = size
        # The setting that determines the size, as warnings name it.
        self._setting = "the size of its SharedLimit"
        self._id = next(_ids)
        self._free = size
        # The number of calls so far; see `subscription.CAREFUL_COUNT`.
        self._calls = 0
        self._last_call_at = 0.0
        self._line: list[Share] = []
        # The number of slots that were granted and not taken yet.
        self._granted = 0
        self._is_weighted = False
        self._waits = SlotWaits(size)
        # Each blocking client runs its handlers in its own event loop.
        self._lock = threading.RLock()

    @property
    def size(self) -> int:
        """The number of slots."""
        return self._size

    def _grant(self) -> None:
        """Hands free slots directly to waiters, so that no newcomer overtakes them."""
        while self._free and self._line and not (self._is_weighted and self._granted):
            share = self._next_by_weight() if self._is_weighted else self._line[0]
            if share is None:
                return
            self._line.remove(share)
            # A loop may have been closed without cancelling its tasks.
            if not share.loop.is_closed():
                self._free -= 1
                self._granted += 1
                share.is_granted = True
                share.wake()

    def _next_by_weight(self) -> Share | None:
        """Every handler with room earns its weight, and the one with the most credit pays."""
        shares = [share for share in self._line if share.room]
        for share in shares:
            share.credit += share.weight
        richest = max(shares, key=lambda share: share.credit, default=None)
        if richest is not None:
            richest.credit -= sum(share.weight for share in shares)
        return richest


class Share:
    """One handler's access to a shared limit."""

    def __init__(
        self, limit: SharedLimit, weight: int, concurrency: int, loop: asyncio.AbstractEventLoop
    ) -> None:
        self.limit = limit
        self.loop = loop
        self.weight = weight
        # Its balance in the weighted round-robin.
        self.credit = 0
        # How many more calls its own concurrency allows.
        self.room = concurrency
        self.is_granted = False
        # Whether it is in line, or was granted a slot.
        self._has_request = False
        self._waiter: Future[None] | None = None
        with limit._lock:
            limit._is_weighted |= weight > 1

    def reserve(self) -> Future[None] | None:
        """Reserves a slot, or else returns a future that completes at the grant or at `cancel`."""
        with self.limit._lock:
            self._request()
            if self.is_granted:
                return None
            self._waiter = self.loop.create_future()
            return self._waiter

    def take(self) -> None:
        """Takes the reserved slot. The handler must reserve again or cancel once it has room."""
        with self.limit._lock:
            self._has_request = self.is_granted = False
            self.room -= 1
            self.limit._granted -= 1
            if self.limit._is_weighted:
                self._request()

    def cancel(self) -> None:
        """Gives up the reserved slot or the place in line."""
        limit = self.limit
        with limit._lock:
            if self.is_granted:
                limit._granted -= 1
                limit._free += 1
            elif self in limit._line:
                limit._line.remove(self)
            self._has_request = self.is_granted = False
            self.wake()
            limit._grant()

    def release(self) -> None:
        """Frees the slot of a call."""
        with self.limit._lock:
            self.room += 1
            self.limit._free += 1
            self.limit._grant()

    def wake(self) -> None:
        """Completes the future that `reserve` returned."""
        waiter, self._waiter = self._waiter, None
        if waiter is None:
            return
        if self.loop is running_loop():
            _complete(waiter)
        else:
            call_soon(self.loop, _complete, waiter)

    def _request(self) -> None:
        if not self._has_request:
            self._has_request = True
            self.limit._line.append(self)
            self.limit._grant()


def limit_for(owner: str, size: int) -> SharedLimit:
    """Creates the limit for the `concurrency` of `owner`, which is "worker" or "router"."""
    limit = SharedLimit(size)
    limit._setting = f"the {owner}'s concurrency"
    return limit


def warn_if_ignored(queue: str, limit: SharedLimit | None, concurrency: int, weight: int) -> None:
    """Warns if a limit overrides a handler's concurrency, or if its weight has no limit."""
    if limit is not None and concurrency > limit.size:
        capped = f"concurrency {concurrency} is capped at {limit.size} by a shared limit"
        warn_once(f"{capped}; raise {limit._setting}", queue=queue)
    if limit is None and weight > 1:
        text = "a weight has no effect without a shared limit; set the worker's concurrency"
        warn_once(text, queue=queue)


def checked_weight(weight: object) -> int:
    """Returns a valid weight, or 0 for None. Raises `RefusedError` for anything else."""
    if weight is None:
        return 0
    if not isinstance(weight, int) or not 1 <= weight <= WEIGHT_MAX:
        raise invalid(f"a weight cannot be {weight!r}; use 1 to {WEIGHT_MAX}")
    return weight


def _complete(waiter: Future[None]) -> None:
    """Completes a future, unless it is already done or cancelled."""
    if not waiter.done():
        waiter.set_result(None)
