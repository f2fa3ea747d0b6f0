"""Collects a queue's pending publishes, in order, into batches of one PUBLISH frame each.

There is no linger timer: `session` takes a batch whenever the connection can send it.
"""

from asyncio import Event, Future, get_running_loop
from collections import deque
from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Any

from .codec import utf8
from .descriptors import descriptors_of
from .errors import QwerqError, copy_to_raise
from .publish import Published
from .report import warn
from .unreported import UnreportedFailures
from .varint import write

__all__ = ["BATCH_BYTES_MAX", "Batch", "PublishQueue", "Receipt", "confirm_submits"]

BATCH_MESSAGES_MAX = 256
"""The maximum number of messages per PUBLISH."""

BATCH_BYTES_MAX = 256 << 10
"""Bytes of one PUBLISH at most, unless a single message is larger."""

GONE_MIN = 64
"""Withdrawn entries are compacted once they reach this count and half of the backlog."""

# Entry states: queued, sent, or withdrawn by the publisher while queued.
WAITING = 0
SENT = 1
GONE = 2


class Generation:
    """Counts the publishes to a queue between two cancels that have no result yet."""

    __slots__ = ("count", "done")

    def __init__(self) -> None:
        self.count = 0
        # Set when all have their results; None while more may join.
        self.done: Event | None = None


class Receipt:
    """The pending result of `Queue.submit`.

    Awaiting it returns `Published` or raises the publish error. That is optional; see
    `Queue.submit`.
    """

    __slots__ = (
        "_attempt",
        "_generation",
        "_result",
        "_waiter",
        "_when_resolved",
        "cost",
        "group",
        "is_unwanted",
        "item",
        "keyed",
        "maybe_stored",
        "messages",
        "queue",
        "retry",
        "state",
        "unreported",
    )

    def __init__(
        self, queue: PublishQueue, item: bytes, keyed: bool, retry: int, cost: int
    ) -> None:
        self.queue = queue
        # The submits of the handler that submitted it. It leaves them when it succeeds.
        self._attempt: dict[Receipt, None] | None = None
        # If it was submitted, where its failure is kept until the program receives it.
        self.unreported: UnreportedFailures | None = None
        self.item = item
        # It has an idempotency key, so that it may go out twice; and the number of that key, if it
        # is the client's own.
        self.keyed = keyed
        self.retry = retry
        # Messages and bytes that it takes of the window.
        self.messages = 1
        self.cost = cost
        self.state = WAITING
        # It was sent on a connection that was lost since.
        self.maybe_stored = False
        # The publisher gave up after it was sent, so it must not be resent.
        self.is_unwanted = False
        # An atomic batch, which goes as a whole.
        self.group: Sequence[Receipt] | None = None
        self._generation = generation = queue.generation
        generation.count += 1
        self._result: Published | QwerqError | None = None
        self._waiter: Future[None] | None = None
        self._when_resolved: Callable[[Published | QwerqError], None] | None = None

    @property
    def result(self) -> Published | QwerqError | None:
        """The confirmation or error, or None while the publish is pending."""
        self._mark_reported()
        return self._result

    def _mark_reported(self) -> None:
        if self.unreported is not None and isinstance(self._result, QwerqError):
            self.unreported.remove(self._result)
            self.unreported = None

    def resolve(self, result: Published | QwerqError) -> None:
        """Sets the result and wakes the waiter. Only the first call has an effect."""
        if self._result is None:
            self._result = result
            self.group = None  # it contains this receipt
            if self.unreported is not None and isinstance(result, QwerqError):
                self.unreported.add(result)
                warn(f"a submitted message has failed: {result}", queue=self.queue.name)
            elif self.unreported is not None:
                self.unreported.settled()
                if self._attempt is not None:
                    del self._attempt[self]
            self._attempt = None
            generation = self._generation
            generation.count -= 1
            if generation.done is not None and not generation.count:
                generation.done.set()
            waiter = self._waiter
            if waiter is not None and not waiter.done():
                waiter.set_result(None)
            if self._when_resolved is not None:
                self._when_resolved(result)

    def join(self, submits: dict[Receipt, None]) -> None:
        """Internal. Lists this among the submits of a handler until it has succeeded."""
        self._attempt = submits
        submits[self] = None

    def when_resolved(self, act: Callable[[Published | QwerqError], None]) -> None:
        """Calls `act` with the result as soon as it is known."""
        if (result := self.result) is None:
            earlier = self._when_resolved
            self._when_resolved = act if earlier is None else partial(_call_both, earlier, act)
        else:
            act(result)

    def __await__(self) -> Generator[Any, None, Published]:
        while self._result is None:
            yield from self._resolved()
        if isinstance(self._result, QwerqError):
            self._mark_reported()
            raise copy_to_raise(self._result)
        return self._result

    async def outcome(self) -> Published | QwerqError:
        """Waits for the result, and returns an error instead of raising it."""
        while (result := self.result) is None:
            await self._resolved()
        return result

    def _resolved(self) -> Future[None]:
        """Returns the future that `resolve` completes."""
        if self._waiter is None or self._waiter.done():
            self._waiter = get_running_loop().create_future()
        return self._waiter


def _call_both(
    first: Callable[[Published | QwerqError], None],
    second: Callable[[Published | QwerqError], None],
    result: Published | QwerqError,
) -> None:
    first(result)
    second(result)


async def confirm_submits(receipts: Sequence[Receipt]) -> QwerqError | None:
    """Waits for a handler's submits, and returns the first failure that nobody has read."""
    for receipt in receipts:
        if receipt._result is None:
            # A task that awaits the receipt wakes first, and so receives the error.
            resolved = Event()
            receipt.when_resolved(partial(_set, resolved))
            await resolved.wait()
    unread = [receipt.result for receipt in receipts if receipt.unreported is not None]
    return next((result for result in unread if isinstance(result, QwerqError)), None)


def _set(event: Event, _: object) -> None:
    event.set()


class Batch:
    """One PUBLISH's worth of messages."""

    __slots__ = ("atomic", "entries", "lost_at", "refusals", "size")

    def __init__(
        self,
        entries: Sequence[Receipt],
        *,
        atomic: bool = False,
        refusals: int = 0,
        lost_at: float | None = None,
    ) -> None:
        self.entries = entries
        self.size = sum([len(entry.item) for entry in entries])
        self.atomic = atomic
        # How often the broker has answered `overloaded`.
        self.refusals = refusals
        # When a connection was first lost on which it may have been stored.
        self.lost_at = lost_at

    def part(self, keeps: Callable[[Receipt], bool]) -> Batch | None:
        """Returns the entries that satisfy `keeps` as a batch, or None if there are none."""
        entries = [entry for entry in self.entries if keeps(entry)]
        if len(entries) == len(self.entries):
            return self
        if not entries:
            return None
        return Batch(entries, atomic=self.atomic, refusals=self.refusals, lost_at=self.lost_at)


def is_waiting(entry: Receipt) -> bool:
    """Its publisher has not given up."""
    return entry.state != GONE


class PublishQueue:
    """The outgoing buffer for one queue and contract."""

    def __init__(self, queue: str, contract: bytes) -> None:
        self.name = queue
        name = utf8(queue, "the name of the queue")
        self._head = b"\x0a" + write(len(name)) + name
        self._tail = b"\x22" + write(len(contract)) + contract if contract else b""
        self._contract = contract
        # The `Session.token` of the last session on which the broker has confirmed a publish.
        self.described_in: object = None
        # Whether this buffer is in `Work.publish_queues`.
        self.is_listed = False
        # Whether the unknown contract warning was logged.
        self.is_warned = False
        # What a cancel waits for: the generation that new messages join, and the ends of those
        # before it.
        self.generation = Generation()
        self._earlier: list[Event] = []
        self._entries: list[Receipt] = []
        self._taken = 0
        # Atomic and retried batches, which are sent before the entries.
        self._batches: deque[Batch] = deque()
        self._gone = 0

    def push(self, entry: Receipt) -> None:
        """Appends a message."""
        self._entries.append(entry)

    def push_atomic(self, entries: Sequence[Receipt]) -> None:
        """Appends an atomic batch, after batching earlier entries to preserve order."""
        while (batch := self._cut()) is not None:
            self._batches.append(batch)
        self._batches.append(Batch(entries, atomic=True))

    def put_back(self, batch: Batch) -> None:
        """Requeues a batch at the front."""
        self._batches.appendleft(batch)

    def revise(self, keep: Callable[[Batch], Batch | None]) -> None:
        """Replaces each atomic or requeued batch with the part of it that `keep` returns."""
        self._batches = deque(part for part in map(keep, self._batches) if part is not None)

    def take(self, limit: int) -> Batch | None:
        """Takes the next batch, if any. Only a single message may exceed `limit` bytes."""
        while self._batches:
            batch = self._batches.popleft().part(is_waiting)
            if batch is not None:
                return batch
        return self._cut(min(limit, BATCH_BYTES_MAX))

    def unanswered(self) -> list[Event]:
        """Returns events that are set once all publishes so far have results."""
        self._earlier = [done for done in self._earlier if not done.is_set()]
        if self.generation.count:
            self.generation.done = Event()
            self._earlier.append(self.generation.done)
            self.generation = Generation()
        return list(self._earlier)

    def has_work(self) -> bool:
        """Whether any message is still waiting to be sent."""
        if any(is_waiting(entry) for batch in self._batches for entry in batch.entries):
            return True
        return any(is_waiting(entry) for entry in self._entries[self._taken :])

    def forget(self, entries: Sequence[Receipt]) -> None:
        """Withdraws unsent messages and frees their payloads."""
        for entry in entries:
            entry.state = GONE
            entry.item = b""
        self._gone += len(entries)
        if self._gone >= GONE_MIN and self._gone * 2 > len(self._entries) - self._taken:
            self._entries = [entry for entry in self._entries[self._taken :] if is_waiting(entry)]
            self._batches = deque(
                batch for batch in self._batches if any(map(is_waiting, batch.entries))
            )
            self._taken = self._gone = 0

    def payload(self, items: Sequence[bytes], atomic: bool = False) -> bytes:
        """The message of the PUBLISH."""
        return b"".join((self._head, *items, b"\x18\x01" if atomic else b"", self._tail))

    def description(self, token: object) -> bytes:
        """Returns the encoded `descriptors` field, unless the session with `token` has sent it."""
        descriptors = b"" if self.described_in is token else descriptors_of(self._contract)
        return b"\x2a" + write(len(descriptors)) + descriptors if descriptors else b""

    def _cut(self, limit: int = BATCH_BYTES_MAX) -> Batch | None:
        """The entries that the next frame carries."""
        while self._taken < len(self._entries):
            chunk = self._entries[self._taken : self._taken + BATCH_MESSAGES_MAX]
            count = _fitting(chunk, limit)
            self._taken += count
            if self._taken == len(self._entries):
                self._entries = []
                self._taken = self._gone = 0
            elif self._taken >= 8192:
                del self._entries[: self._taken]
                self._taken = 0
            entries = [entry for entry in chunk[:count] if entry.state != GONE]
            if entries:
                return Batch(entries)
        return None


def _fitting(chunk: Sequence[Receipt], limit: int) -> int:
    size = 0
    for count, entry in enumerate(chunk):
        size += len(entry.item)
        if size > limit and count:
            return count
    return len(chunk)
