"""Consuming a queue: options, and the subscription that yields messages. It survives reconnects;
its leases do not.
"""

from __future__ import annotations

import asyncio
import sys
from asyncio import Future
from collections import OrderedDict, deque
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby
from operator import attrgetter
from time import monotonic
from types import TracebackType
from typing import TYPE_CHECKING, Generic, Literal, TypedDict, TypeVar

from .delivery import Message, Source
from .delivery_decoder import Deliver, read_message
from .durations import Duration, epoch_milliseconds, milliseconds
from .errors import ClosedError, QwerqError, invalid
from .flow_control import PRIORITY_MAX
from .lease import HELD, Lease
from .unawaited import watched
from .wire import ROLE_CONSUME, ROLE_TAIL, Call, Consume, ConsumeAck, Reads
from .wire import StartAt as WireStartAt

if TYPE_CHECKING:
    from .connection import Connection
    from .session import Session

__all__ = [
    "TURN",
    "ConsumeOptions",
    "Offset",
    "Opened",
    "StartAt",
    "Subscription",
    "checked",
    "wire_start_at",
]

T = TypeVar("T")

PREFETCH_DEFAULT = 32
PREFETCH_BYTES_DEFAULT = 16 << 20

PREFETCH_MAX = 65_536
"""The most that the broker grants."""

TURN = 0.001
"""After so many seconds the event loop gets a turn before the next message: acks and renewals
leave, and further messages arrive.
"""

CAREFUL_COUNT = 32
"""For so many messages after the start and after a redelivery, each ack is written before the next
message is taken.

One of them may crash the program, and then those before it must not come again.
"""


@dataclass(frozen=True)
class Offset:
    """The message at that position, or the first after it."""

    offset: int


StartAt = Literal["beginning", "end"] | Offset | datetime
"""Where a new group, or a reader without one, begins: at the oldest message, at the next one, at an
offset, or at a time.
"""


class ConsumeOptions(TypedDict, total=False):
    """How to consume."""

    group: str | None
    """The consumer group. None: `default` on a queue; no group, a reader of its own, on a stream.
    """
    prefetch: int | None
    """Unsettled messages at most. Default: 32, or twice `concurrency` if that is more."""
    prefetch_bytes: int | None
    """Unsettled payload bytes at most. Default: 16 MiB."""
    concurrency: int | None
    """Messages worked on at once; only the oldest so many count an attempt when the connection is
    lost. Default: 1.
    """
    visibility_timeout: Duration | None
    """How long a lease lasts between renewals. Default: as the queue says."""
    start_at: StartAt | None
    """Where a new group, or a reader without one, begins."""
    tail: bool
    """Follow what is published from now on, without a group and without leases."""
    reads: Sequence[str] | None
    """The fields that the program reads, by paths such as `total_cents` or `lines.article`, each
    with all that is below it.

    Typed messages have no others. The broker tells who reads what a new version of the contract
    changes. Default: everything.
    """


_KNOWN = frozenset(ConsumeOptions.__annotations__)


def checked(options: ConsumeOptions) -> ConsumeOptions:
    """Refuses what is no option."""
    if not options.keys() <= _KNOWN:
        raise TypeError(
            f"no such option of a consumer: {', '.join(sorted(options.keys() - _KNOWN))}"
        )
    for name in ("prefetch", "prefetch_bytes", "concurrency"):
        value = options.get(name)
        if value is not None and (not isinstance(value, int) or value < (name == "concurrency")):
            raise invalid(f"{name} cannot be {value}")
    return options


def wire_start_at(start: StartAt | None) -> WireStartAt | None:
    """Where to begin, as the wire says it."""
    if start is None:
        return None
    if isinstance(start, datetime):
        return WireStartAt(time_ms=epoch_milliseconds(start))
    if isinstance(start, Offset):
        return WireStartAt(offset=start.offset)
    if start not in ("beginning", "end"):
        raise invalid(f'start_at is "beginning", "end", Offset(n) or a datetime, not {start!r}')
    return WireStartAt(beginning=True) if start == "beginning" else WireStartAt(end=True)


@dataclass(frozen=True)
class Opened:
    """What the broker has agreed to."""

    group: str
    """The group that the subscription is in; empty for a reader without one."""
    group_existed: bool
    """The group was there before, so `start_at` was ignored."""
    visibility_timeout: float
    """How many seconds a lease lasts."""


class Subscription(Generic[T]):
    """An open subscription: `async for message in subscription`.

    It is opened again after every reconnect; messages of the lost connection that nobody has taken
    yet vanish from it, since their leases have ended. Leaving the loop ends it as `drain` does.
    """

    def __init__(
        self,
        connection: Connection,
        number: int,
        source: Source,
        contract: bytes,
        options: ConsumeOptions,
        *,
        adaptive: bool = False,
        needs_0_1_1: str = "",
    ) -> None:
        """For `Client.consume`. With `adaptive` the broker may hold back messages that no handler
        is ready for.
        """
        self.number = number
        self.was_open = False
        self.needs_0_1_1 = needs_0_1_1
        self.group = options.get("group") or ""
        """The group that it consumes in, as the broker says; empty for a reader without one."""
        self._connection = connection
        self._source = source
        self._contract = contract
        self._is_adaptive = adaptive
        self._options = checked(options)
        self._concurrency = min(options.get("concurrency") or 0, PREFETCH_MAX)
        prefetch, size = options.get("prefetch"), options.get("prefetch_bytes")
        self._prefetch = (
            min(max(PREFETCH_DEFAULT, 2 * self._concurrency), PREFETCH_MAX)
            if prefetch is None
            else prefetch
        )
        self._prefetch_bytes = PREFETCH_BYTES_DEFAULT if size is None else size
        self._start_at = wire_start_at(options.get("start_at"))
        self._items: deque[Message[T]] = deque()
        self._takers: OrderedDict[Future[None], None] = OrderedDict()
        self._is_over = False
        self._error: QwerqError | None = None
        self._ready: Future[Opened] = asyncio.get_running_loop().create_future()
        # Whoever iterates gets the error there.
        self._ready.add_done_callback(lambda ready: ready.cancelled() or ready.exception())
        # A reader without leases keeps its own position and asks for more as it goes.
        self._is_leaseless = bool(options.get("tail"))
        self._position: int | None = None
        self._taken = 0
        self._taken_bytes = 0
        self._turn_due = 0.0
        self._has_turned = False
        self._careful = CAREFUL_COUNT
        self._is_halted = False
        closed = connection.closed or (
            ClosedError() if connection.work.running.is_stopping else None
        )
        if closed is not None:
            self._end(closed)
        else:
            connection.open(self)

    @property
    def queue(self) -> str:
        """The queue that it consumes."""
        return self._source.queue

    async def ready(self) -> Opened:
        """Waits until the broker has agreed for the first time. Raises what it says otherwise."""
        return await asyncio.shield(self._ready)

    def __aiter__(self) -> _Loop[T]:
        return _Loop(self)

    @property
    def is_over(self) -> bool:
        """No further messages arrive."""
        return self._is_over

    @property
    def is_exhausted(self) -> bool:
        """`next` has nothing more to return or to raise."""
        return self._is_over and self._error is None and not self._items

    async def next(self) -> Message[T] | None:
        """The next message; None when the subscription has ended. Raises once what ended it, if
        that was an error.
        """
        if self._items and monotonic() >= self._turn_due:
            if not self._has_turned:
                # The event loop puts what its sockets and timers have behind this task, so that
                # runs during the second pause.
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            self._begin_turn()
            # A handler that waits gives the event loop its turn by itself.
            self._has_turned = False
            asyncio.get_running_loop().call_soon(setattr, self, "_has_turned", True)
        while (message := self.take()) is None:
            if self._is_over:
                self._items.clear()
                error, self._error = self._error, None
                if error is not None:
                    raise error
                return None
            self._connection.check_loop()
            taker = self._new_taker()
            try:
                await taker
            except asyncio.CancelledError:
                if not taker.cancelled():
                    self._wake_takers(1)  # what it was woken for is for another one
                self._takers.pop(taker, None)
                raise
            self._begin_turn()
        return message

    def _begin_turn(self) -> None:
        """Other handlers may have blocked the event loop since this task became ready."""
        now = monotonic()
        self._turn_due = now + TURN
        session = self._connection.session
        if session is not None and now >= session.pumped_at + TURN:
            session.catch_up()

    def take_in_turn(self) -> Message[T] | None:
        """A message that is there already, unless it is the event loop's turn."""
        return self.take() if monotonic() < self._turn_due else None

    def take(self) -> Message[T] | None:
        """A message that is there already."""
        items = self._items
        while items and not self._is_halted:
            if self._careful or items[0].attempt > 1:
                self._write_acks(items[0])
                if not items:
                    break
            message = items.popleft()
            lease = message._lease
            if lease is None:
                self._taken += 1
                self._taken_bytes += len(message.payload)
                self._grant_more()
            elif lease.state == HELD:
                grant = lease.grant
                grant.leases.take(lease)
                if grant.reports_begun:
                    self._report_begun(lease)
            else:
                continue
            return message
        return None

    def _report_begun(self, lease: Lease) -> None:
        """It is written now, because the program may block."""
        lease.grant.leases.report_begun(lease)
        if (session := self._connection.session) is not None:
            session.catch_up()

    def _write_acks(self, following: Message[T]) -> None:
        self._careful = CAREFUL_COUNT if following.attempt > 1 else self._careful - 1
        session = self._connection.session
        if session is not None and session.leases.has_notes:
            session.catch_up()

    async def more(self, limit: float) -> bool:
        """Waits so many seconds at most until further messages are there; False: it has ended."""
        if (self._is_halted or not self._items) and not self._is_over:
            taker = self._new_taker()
            try:
                await asyncio.wait([taker], timeout=limit)
            finally:
                self._takers.pop(taker, None)
        return not self._is_over

    def _new_taker(self) -> Future[None]:
        self._grant_more(about_to_wait=True)
        taker: Future[None] = asyncio.get_running_loop().create_future()
        self._takers[taker] = None
        return taker

    @watched
    async def drain(self) -> None:
        """Ends the subscription. Messages that were handed out keep their leases until they are
        settled; the others go back uncounted.
        """
        left = self.leave()
        if left is not None:
            await left

    @watched
    async def close(self) -> None:
        """Ends the subscription and all its leases: a message that was handed out and not settled
        costs an attempt.
        """
        left = self.leave()
        session = self._connection.session
        if session is not None:
            session.leases.give_back(self.number)
        if left is not None:
            await left

    async def __aenter__(self) -> Subscription[T]:
        await self.ready()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.drain()

    def set_prefetch(self, messages: int, size: int = PREFETCH_BYTES_DEFAULT) -> None:
        """Changes how much the subscription may hold; 0 messages pause it."""
        self._prefetch, self._prefetch_bytes = messages, size
        if not self._is_over and self._connection.session is not None:
            self._connection.session.credit(self.number, messages, size)

    def leave(self) -> Future[None] | None:
        """`drain` without waiting; what it gives is done when the broker has heard it."""
        work, session = self._connection.work, self._connection.session
        if self._is_over or work.receivers.pop(self.number, None) is None:
            return None
        self._end(None)
        if session is None:
            return None
        # First, so that nothing of what is given back comes again.
        heard = session.unsubscribe(self)
        session.leases.give_back_untaken(self.number)
        return heard

    def _grant_more(self, *, about_to_wait: bool = False) -> None:
        """A reader without leases settles nothing, so CREDIT says that there is room again.

        That is when half of the last one is used, or, when the reader is about to wait, any of it,
        since the broker may be holding back a message that did not fit.
        """
        if not self._is_leaseless or self._taken == 0 or self._prefetch == 0:
            return
        is_half = 2 * self._taken >= self._prefetch or 2 * self._taken_bytes >= self._prefetch_bytes
        if (
            (is_half or about_to_wait)
            and self._connection.session is not None
            and not self._is_over
        ):
            self._connection.session.credit(self.number, self._prefetch, self._prefetch_bytes)
            self._taken = self._taken_bytes = 0

    # What the connection says: see `request.Receiver`.

    def consume(self) -> Consume:
        """See `request.Receiver`."""
        options = self._options
        reads = options.get("reads")
        start_at = self._start_at
        if self._is_leaseless and self._position is not None:
            start_at = WireStartAt(offset=self._position)
        return Consume(
            subscription=self.number,
            queue=self.queue,
            group=options.get("group") or "",
            # 0 would be the broker's default; a paused subscription is paused again by CREDIT.
            prefetch=max(1, self._prefetch),
            prefetch_bytes=self._prefetch_bytes,
            concurrency=self._concurrency,
            adaptive=self._is_adaptive,
            visibility_timeout_ms=milliseconds(options.get("visibility_timeout") or 0),
            start_at=start_at,
            role=ROLE_TAIL if options.get("tail") else ROLE_CONSUME,
            contract=self._contract,
            reads=None if reads is None else Reads(list(reads)),
            follows_controls=not options.get("tail"),
            returns_results=self.needs_0_1_1 == "results",
        )

    def opened(self, ack: ConsumeAck) -> None:
        """See `request.Receiver`."""
        self.was_open = True
        self.group = ack.group
        self._is_leaseless = bool(self._options.get("tail")) or not ack.group
        self._taken = self._taken_bytes = 0
        if self._prefetch == 0 and self._connection.session is not None:
            self._connection.session.credit(self.number, 0, self._prefetch_bytes)
        if not self._ready.done():
            self._ready.set_result(
                Opened(ack.group, ack.group_existed, ack.visibility_timeout_ms / 1000)
            )

    def delivered(self, session: Session, data: bytes, deliver: Deliver) -> None:
        """See `request.Receiver`."""
        source = self._source
        arrived: list[Message[T]] = []
        for at, end in deliver.messages:
            message: Message[T] = Message(source)
            read_message(message, data, at, end)
            arrived.append(message)
        if arrived and arrived[0]._lease_id:
            for length_ms, alike in groupby(arrived, attrgetter("_lease_ms")):
                part = list(alike)
                leases = session.leases.hold(
                    [one._lease_id for one in part],
                    self.number,
                    length_ms / 1000,
                    reports_begun=deliver.report_begun,
                )
                for message, lease in zip(part, leases):
                    message._lease = lease
            self._line_up(arrived)
        elif arrived:
            self._position = arrived[-1].seq + 1
            self._items.extend(arrived)
        self._wake_takers(len(arrived))

    def _line_up(self, arrived: list[Message[T]]) -> None:
        """A message passes waiting ones of a lower priority, but none with its ordering key."""
        items = self._items
        last = items[-1].priority if items else PRIORITY_MAX
        for message in arrived:
            priority = message.priority
            if priority <= last or not items:
                last = priority
                items.append(message)
                continue
            key, place = message.ordering_key, len(items)
            for waiting in reversed(items):
                if waiting.priority >= priority or (key and waiting.ordering_key == key):
                    break
                place -= 1
            items.insert(place, message)
            last = items[-1].priority

    def called(self, session: Session, call: Call) -> None:
        """Nobody calls a consumer."""

    def recalled(self) -> None:
        """See `request.Receiver`."""
        held = [message for message in self._items if not message.is_stale]
        self._items.clear()
        self._items.extend(held)

    def lost(self) -> None:
        """See `request.Receiver`. What a reader without leases has is still its own."""
        if not self._is_leaseless:
            self._items.clear()

    def ended(self, error: QwerqError | None) -> None:
        """See `request.Receiver`."""
        self._end(error)

    def halt(self) -> None:
        """See `request.Receiver`."""
        self._is_halted = True

    def stop_taking(self) -> None:
        """See `request.Receiver`."""
        self.leave()

    def _wake_takers(self, count: int) -> None:
        while count > 0 and self._takers:
            taker, _ = self._takers.popitem(last=False)
            if not taker.done():
                taker.set_result(None)
                count -= 1

    def _end(self, error: QwerqError | None) -> None:
        if self._is_over:
            return
        self._is_over = True
        self._error = error
        if not self._ready.done():
            self._ready.set_exception(error or ClosedError())
        if not self._is_leaseless or error is None:
            self._items.clear()
        self._wake_takers(len(self._takers))


class _Loop(Generic[T]):
    """One `async for` over a subscription. Python drops it when the loop ends, however that is."""

    def __init__(self, subscription: Subscription[T]) -> None:
        self._subscription = subscription
        self._lease: Lease | None = None

    def __aiter__(self) -> _Loop[T]:
        return self

    async def __anext__(self) -> Message[T]:
        message = self._subscription.take_in_turn() or await self._subscription.next()
        if message is None:
            raise StopAsyncIteration
        self._lease = message._lease
        return message

    def __del__(self) -> None:
        if sys.is_finalizing():
            return
        # A client that closes does not wait for the message at which the loop was left.
        if self._lease is not None:
            self._lease.grant.leases.stop_awaiting(self._lease)
        self._subscription.leave()
