"""Consuming a queue: options, and the subscription that yields messages across reconnects."""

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
from typing import Literal, TypedDict

from .batches import Batching
from .delivery import Message, Source
from .delivery_decoder import Deliver, read_message
from .durations import Duration, epoch_milliseconds, milliseconds
from .errors import ClosedError, QwerqError, RefusedError, invalid
from .flow_control import PRIORITY_MAX
from .lease import HELD, Lease
from .orphans import Orphans
from .report import warn, warn_once
from .shared_limit import Share
from .stand_in_state import wait_in_real_time
from .stream_position import log_deliveries, resume_position
from .time_limit import ends_within
from .unawaited import watched
from .wire import ROLE_CONSUME, ROLE_DEAD_LETTERS, ROLE_TAIL, Call, Consume, ConsumeAck, Reads
from .wire import StartAt as WireStartAt
lazy from .connection import Connection
lazy from .session import Session

__all__ = [
    "TURN",
    "ConsumeOptions",
    "Offset",
    "Opened",
    "StartAt",
    "Subscription",
    "SubscriptionOptions",
    "checked",
    "wire_start_at",
]


PREFETCH_DEFAULT = 32
PREFETCH_BYTES_DEFAULT = 16 << 20

PREFETCH_MAX = 65_536
"""The broker's upper limit for prefetch."""

TURN = 0.001
"""Seconds after which a consumer yields to the event loop, so that I/O can proceed."""

QUICK_CALL = 0.01
"""Seconds after a shared limit's last call within which waiting for a slot counts as yielding.

A longer call may have blocked the event loop, so pending recalls are read before the next one.
"""

CAREFUL_COUNT = 32
"""The number of messages, after startup or a redelivery, whose acks are flushed one by one.

If one of them crashes the program, the earlier ones are then not redelivered. The handlers of a
shared limit count the messages after startup together.
"""


@dataclass(frozen=True)
class Offset:
    """A start position: the first message at or after `offset`."""

    offset: int


StartAt = Literal["beginning", "end"] | Offset | datetime
"""A start position: the oldest message, the next one published, an offset or a time."""


class SubscriptionOptions(TypedDict, total=False):
    """The consumer options other than `group`, whose type depends on the queue."""

    prefetch: int | None
    """The maximum number of unsettled messages.

    Defaults to `max(32, 2 * concurrency)`, of which the broker sends a slow handler only as many as
    it can start.
    """
    prefetch_bytes: int | None
    """The maximum total payload size of unsettled messages. Defaults to 16 MiB."""
    concurrency: int | None
    """The number of messages processed at once. Defaults to 1.

    After a disconnect, only the oldest `concurrency` messages use up an attempt.
    """
    visibility_timeout: Duration | None
    """How long a lease lasts without renewal. Defaults to the queue's setting."""
    start_at: StartAt | None
    """The start position of a new group or a groupless reader. An existing group ignores it."""
    broadcast: bool
    """Whether every process gets each new event of a stream.

    There is no group, so failed events are dropped, and so are those between two runs.
    """
    tail: bool
    """Whether to watch new messages without consuming them, using no group and no leases."""
    reads: Sequence[str] | None
    """The field paths that the consumer reads, such as `total_cents` or `lines.article`.

    A path includes its subfields; all other fields are unset in decoded messages. The broker uses
    the paths to report which consumers a contract change affects. Defaults to all fields.
    """


class ConsumeOptions(SubscriptionOptions, total=False):
    """Keyword options of `Queue.consume`, `Queue.handle` and the `Worker` decorators."""

    group: str | None
    """The consumer group.

    Defaults to `default` on a queue. On a stream, a loop reads without a group, and a handler needs
    `start_at` or `broadcast`.
    """


_KNOWN = frozenset(ConsumeOptions.__annotations__)


def checked(options: ConsumeOptions) -> ConsumeOptions:
    """Rejects unknown options and invalid counts."""
    if not options.keys() <= _KNOWN:
        raise TypeError(f"unknown consumer option: {', '.join(sorted(options.keys() - _KNOWN))}")
    for name in ("prefetch", "prefetch_bytes", "concurrency"):
        value = options.get(name)
        if value is not None and (not isinstance(value, int) or value < (name == "concurrency")):
            raise invalid(f"{name} cannot be {value}")
    if options.get("broadcast") and options.get("group"):
        raise invalid("a broadcast has no group; remove one of the two options")
    return options


def wire_start_at(start: StartAt | None) -> WireStartAt | None:
    """Converts a start position to its protocol form."""
    if start is None:
        return None
    if isinstance(start, datetime):
        return WireStartAt(time_ms=epoch_milliseconds(start))
    if isinstance(start, Offset):
        return WireStartAt(offset=start.offset)
    if start not in ("beginning", "end"):
        raise invalid(
            f'start_at must be "beginning", "end", Offset(n) or a datetime, not {start!r}'
        )
    return WireStartAt(beginning=True) if start == "beginning" else WireStartAt(end=True)


@dataclass(frozen=True)
class Opened:
    """The subscription settings that the broker confirmed."""

    group: str
    """The subscription's consumer group, or empty for a groupless reader."""
    group_existed: bool
    """Whether the group already existed, in which case `start_at` was ignored."""
    visibility_timeout: float
    """How many seconds a lease lasts."""


class Subscription[T]:
    """An asynchronous iterator of messages, returned by `Queue.consume`.

    It resubscribes after a reconnect, and returns the old connection's prefetched messages to the
    broker. Leaving the `async for` loop has the same effect as `drain`.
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
        returns_results: bool = False,
        has_handler: bool = False,
        dead_letters: bool = False,
        shared_limit: tuple[int, int, int] = (0, 0, 0),
        batching: Batching | None = None,
        descriptors: bytes = b"",
    ) -> None:
        """Internal; use `Queue.consume`.

        With `adaptive`, the broker may hold back messages until a handler is ready. `shared_limit`
        is the ID and size of the handler's shared limit, and the handler's weight.
        """
        self.number = number
        self.was_open = False
        self._returns_results = returns_results
        self._has_handler = has_handler
        self._is_for_dead_letters = dead_letters
        self.group = options.get("group") or ""
        """The subscription's consumer group, or empty for a groupless reader."""
        self._connection = connection
        self._source = source
        if connection.work.under_test is not None:
            source.errors = connection.work.under_test.errors
        self._contract = contract
        self._descriptors = descriptors
        self._is_adaptive = adaptive
        self._shared_limit = shared_limit
        self._worker = connection.opening_worker
        self._batching = batching
        self._options = checked(options)
        self._concurrency = min(options.get("concurrency") or 0, PREFETCH_MAX)
        prefetch, size = options.get("prefetch"), options.get("prefetch_bytes")
        # A handler with a weight also needs the messages for its consecutive turns.
        self._prefetch = (
            min(max(PREFETCH_DEFAULT, 2 * self._concurrency + shared_limit[2]), PREFETCH_MAX)
            if prefetch is None
            else prefetch
        )
        self._prefetch_bytes = PREFETCH_BYTES_DEFAULT if size is None else size
        self._start_at = wire_start_at(options.get("start_at"))
        self._items: deque[Message[T]] = deque()
        self._takers: OrderedDict[Future[None], None] = OrderedDict()
        self._is_over = False
        self._over = asyncio.Event()
        # The prefetch limit that `_resume` restores, while paused.
        self._paused_prefetch: int | None = None
        # The handler's access to its shared limit, if it has one.
        self._share: Share | None = None
        self._error: QwerqError | None = None
        self._ready: Future[Opened] = asyncio.get_running_loop().create_future()
        # Whoever iterates gets the error there.
        self._ready.add_done_callback(lambda ready: ready.cancelled() or ready.exception())
        # A reader without leases keeps its own position and asks for more as it goes.
        self._is_leaseless = bool(options.get("tail"))
        self._position: WireStartAt | None = None
        self._taken = 0
        self._taken_bytes = 0
        self._turn_due = 0.0
        self._has_turned = False
        self._careful = CAREFUL_COUNT
        self._has_redelivery = False
        self._is_halted = False
        # Only handlers wait for orphans, because a loop could deadlock.
        self._orphans: Orphans | None = None
        closed = connection.closed or (
            ClosedError() if connection.work.running.is_stopping else None
        )
        if closed is not None:
            self._end(closed)
        else:
            connection.open(self)

    @property
    def queue(self) -> str:
        """The name of the subscribed queue."""
        return self._source.queue

    async def ready(self) -> Opened:
        """Waits until the broker accepts the subscription, or raises the broker's error."""
        return await asyncio.shield(self._ready)

    def __aiter__(self) -> _Loop[T]:
        return _Loop(self)

    @property
    def is_over(self) -> bool:
        """Whether the subscription has ended, so that no more messages will arrive."""
        return self._is_over

    @property
    def is_exhausted(self) -> bool:
        """Whether `next` has no message or error left to report."""
        return self._is_over and self._error is None and not self._items

    async def next(self) -> Message[T] | None:
        """Waits for the next message, or returns None if the subscription has ended.

        If an error ended it, that error is raised once.
        """
        if self._items and monotonic() >= self._turn_due:
            await self._pass_turn()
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

    async def _pass_turn(self) -> None:
        """Lets the event loop do its I/O, and starts a new turn."""
        if not self._has_turned:
            # Yield twice: socket and timer callbacks are queued behind this task, so they run
            # during the second yield.
            await asyncio.sleep(0)
            await asyncio.sleep(0)
        self._begin_turn()
        # A handler that waits gives the event loop its turn by itself.
        self._has_turned = False
        asyncio.get_running_loop().call_soon(setattr, self, "_has_turned", True)

    async def _take_with_slot(self, share: Share) -> list[Message[T]]:
        """Acquires a slot of a shared limit, and takes a message or a batch.

        The messages stay buffered until then, so that the broker can recall them. Once the
        subscription has ended, this raises its error or returns an empty list, and holds no slot.
        """
        limit = share.limit
        while await self._buffered(share):
            granted = share.reserve()
            messages: list[Message[T]] = []
            try:
                if granted is not None:
                    await granted
                    if monotonic() < limit._last_call_at + QUICK_CALL:
                        self._begin_turn()
                if monotonic() >= self._turn_due:
                    await self._pass_turn()
                if limit._calls >= CAREFUL_COUNT and not self._has_redelivery:
                    self._careful = 0
                # The end of the subscription ends the wait without granting a slot.
                if share.is_granted and self._batching is not None:
                    self._batching.fill(self)
                    messages = self._batching.finish(self)
                elif share.is_granted and (message := self.take()) is not None:
                    messages = [message]
            finally:
                if not messages:
                    share.cancel()
            if messages:
                share.take()
                limit._calls += 1
                limit._last_call_at = monotonic()
                return messages

        self._items.clear()
        await self.next()
        return []

    async def _buffered(self, share: Share) -> bool:
        """Waits for a message, and then for the rest of its batch. Returns False at the end.

        The handler is not in line for a slot meanwhile.
        """
        while not self._can_take() and not self._is_over:
            share.cancel()
            await self._arrival(None)
            self._begin_turn()
        if (batching := self._batching) is not None:
            until = monotonic() + batching.wait
            while not batching.is_ready(self._items) and not self._is_over and monotonic() < until:
                share.cancel()
                if not await self._arrival(until - monotonic()):
                    break
        return not self._is_over

    def _begin_turn(self) -> None:
        """Other handlers may have blocked the event loop since this task became ready."""
        now = monotonic()
        self._turn_due = now + TURN
        session = self._connection.session
        if session is not None and now >= session.pumped_at + TURN:
            session.catch_up()

    def take_in_turn(self) -> Message[T] | None:
        """Like `take`, but returns None when it is time to yield to the event loop."""
        return self.take() if monotonic() < self._turn_due else None

    def take(self) -> Message[T] | None:
        """Returns a prefetched message without waiting, or None if there is none."""
        items = self._items
        while self._can_take():
            if self._careful or items[0].attempt > 1:
                self._write_acks(items[0])
                if not self._can_take():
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

    def _put_back(self, messages: list[Message[T]]) -> None:
        """Makes messages without leases the next ones again. They earn no second credit."""
        self._items.extendleft(reversed(messages))
        self._taken -= len(messages)
        self._taken_bytes -= sum(len(message.payload) for message in messages)
        self._wake_all()

    def _upcoming(self) -> deque[Message[T]] | None:
        """Returns the buffer, beginning with the message that `take` returns next, if any."""
        items = self._items
        while self._can_take():
            lease = items[0]._lease
            if lease is None or lease.state == HELD:
                return items
            items.popleft()
        return None

    def _can_take(self) -> bool:
        """Returns whether a buffered message may start now. If so, it is the first one."""
        if self._is_halted or not self._items:
            return False
        orphans = self._orphans
        if orphans is None or not orphans.keys:
            return True
        return orphans.advance(self.group, self._items, self._wake_all)

    def _report_begun(self, lease: Lease) -> None:
        """Notifies the broker immediately, because the application may block next."""
        lease.grant.leases.report_begun(lease)
        if (session := self._connection.session) is not None:
            session.catch_up()

    def _write_acks(self, following: Message[T]) -> None:
        self._has_redelivery |= following.attempt > 1
        self._careful = CAREFUL_COUNT if following.attempt > 1 else self._careful - 1
        session = self._connection.session
        if session is not None and session.leases.has_notes:
            session.catch_up()

    async def more(self, limit: float) -> bool:
        """Waits up to `limit` seconds for messages. Returns False at that time or at the end."""
        if not self._can_take() and not self._is_over and not await self._arrival(limit):
            return False
        return not self._is_over

    async def _arrival(self, limit: float | None) -> bool:
        """Waits for a delivery or the subscription's end. Returns False after `limit` seconds."""
        taker = self._new_taker()
        try:
            if limit is None:
                await taker
            elif self._connection.work.under_test is not None:
                await wait_in_real_time(taker, limit)
            else:
                await ends_within(taker, limit)
            return taker.done()
        finally:
            self._takers.pop(taker, None)

    def _new_taker(self) -> Future[None]:
        self._grant_more(about_to_wait=True)
        taker: Future[None] = asyncio.get_running_loop().create_future()
        self._takers[taker] = None
        return taker

    @watched
    async def drain(self) -> None:
        """Unsubscribes, but keeps the leases of yielded messages until they are settled.

        Prefetched messages are released without using up an attempt.
        """
        left = self.leave()
        if left is not None:
            await left

    @watched
    async def close(self) -> None:
        """Unsubscribes and ends all leases. Yielded but unsettled messages use up an attempt."""
        left = self.leave()
        self._connection.work.leases.give_back(self.number)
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
        """Sets the prefetch limits in messages and bytes. A limit of 0 messages pauses delivery."""
        self._prefetch, self._prefetch_bytes = messages, size
        if not self._is_over and self._connection.session is not None:
            self._connection.session.credit(self.number, messages, size)

    def _pause(self) -> None:
        """Stops deliveries until `_resume`, and releases the prefetched messages."""
        if self._is_leaseless:
            return
        if self._paused_prefetch is None:
            self._paused_prefetch = self._prefetch
            self.set_prefetch(0, self._prefetch_bytes)
        self._connection.work.leases.give_back_untaken(self.number)
        self._items.clear()

    def _resume(self) -> None:
        if self._paused_prefetch is not None:
            self.set_prefetch(self._paused_prefetch, self._prefetch_bytes)
            self._paused_prefetch = None

    def leave(self, error: QwerqError | None = None) -> Future[None] | None:
        """Starts `drain`, and returns a future for the broker's confirmation if one is due."""
        work, session = self._connection.work, self._connection.session
        if self._is_over or work.receivers.pop(self.number, None) is None:
            return None
        self._end(error)
        if session is None:
            return None
        # Unsubscribe first, so that released messages are not redelivered here.
        heard = session.unsubscribe(self)
        session.leases.give_back_untaken(self.number)
        return heard

    def _grant_more(self, *, about_to_wait: bool = False) -> None:
        """Sends CREDIT for a reader without leases, which has no acks to free capacity.

        This happens once half the credit is used, or any of it if the reader is about to wait: the
        broker may be holding back a message that did not fit.
        """
        if not self._is_leaseless or self._taken <= 0 or self._prefetch == 0:
            return
        is_half = 2 * self._taken >= self._prefetch or 2 * self._taken_bytes >= self._prefetch_bytes
        if (
            (is_half or about_to_wait)
            and self._connection.session is not None
            and not self._is_over
        ):
            self._connection.session.credit(self.number, self._prefetch, self._prefetch_bytes)
            self._taken = self._taken_bytes = 0

    # Callbacks from the connection; see `request.Receiver`.

    def consume(self) -> Consume:
        """See `request.Receiver`."""
        options = self._options
        batching = self._batching
        reads = options.get("reads")
        start_at = self._start_at
        # A tail always starts at the end.
        if self._is_leaseless and not options.get("tail"):
            start_at = self._position or start_at
        role = ROLE_TAIL if options.get("tail") else ROLE_CONSUME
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
            role=ROLE_DEAD_LETTERS if self._is_for_dead_letters else role,
            contract=self._contract,
            reads=None if reads is None else Reads(list(reads)),
            follows_controls=not options.get("tail"),
            returns_results=self._returns_results,
            shared_limit_id=self._shared_limit[0],
            shared_limit=min(self._shared_limit[1], PREFETCH_MAX),
            weight=self._shared_limit[2],
            worker=self._worker,
            batch_size=0 if batching is None else min(batching.size, PREFETCH_MAX),
            key_runs=batching is not None and batching.key_runs,
            descriptors=self._descriptors,
        )

    def opened(self, ack: ConsumeAck) -> None:
        """See `request.Receiver`."""
        if (refusal := self._refusal(ack)) is not None:
            self.leave(refusal)
            return
        self.was_open = True
        self.group = ack.group
        self._is_leaseless = bool(self._options.get("tail")) or not ack.group
        self._source.is_leaseless = self._is_leaseless
        may_drop = self._options.get("broadcast") or self._options.get("tail")
        self._source.is_replay = self._is_leaseless and self._has_handler and not may_drop
        if self._is_leaseless:
            self._position = resume_position(self.queue, self._position or self._start_at, ack)
        self._taken = self._taken_bytes = 0
        if self._prefetch == 0 and self._connection.session is not None:
            self._connection.session.credit(self.number, 0, self._prefetch_bytes)
        if ack.warning:
            warn_once(ack.warning, queue=self.queue)
        if not self._ready.done():
            if ack.on_failure not in ("", "dlq"):
                warn(
                    "failed jobs do not reach the dead letter handler, because the queue's "
                    f"on_failure is {ack.on_failure}",
                    queue=self.queue,
                )
            self._ready.set_result(
                Opened(ack.group, ack.group_existed, ack.visibility_timeout_ms / 1000)
            )

    def _refusal(self, ack: ConsumeAck) -> QwerqError | None:
        """Returns the error of options that do not suit the queue's mode."""
        options = self._options
        if ack.group:
            # A test broker has no streams.
            if options.get("broadcast") and self._connection.work.under_test is None:
                return invalid(
                    f"queue {self.queue} is not a stream, so it cannot broadcast; remove the option"
                )
        elif self._has_handler and not any(map(options.get, ("broadcast", "start_at", "tail"))):
            return RefusedError(
                "group-required",
                f"queue {self.queue} is a stream, so its handler needs a `group` to get retries, "
                "`start_at` to replay, or `broadcast=True` to get only new events",
            )
        return None

    def delivered(self, session: Session, data: bytes, deliver: Deliver) -> None:
        """See `request.Receiver`."""
        if not deliver.messages and (batching := self._batching) is not None:
            batching.is_blocked = bool(self._items or batching.messages)
            self._wake_all()
            return

        source = self._source
        arrived: list[Message[T]] = []
        for at, end in deliver.messages:
            message: Message[T] = Message(source)
            read_message(message, data, at, end)
            arrived.append(message)
        log_deliveries(arrived)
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
                    if message.attempt > 1:
                        lease.is_retry = True
            self._line_up(arrived)
        elif arrived:
            self._position = WireStartAt(offset=arrived[-1].seq + 1)
            self._items.extend(arrived)
        self._wake_takers(len(arrived))

    def _line_up(self, arrived: list[Message[T]]) -> None:
        """Buffers messages by priority, preserving the order within each ordering key."""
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

    def _wake_all(self) -> None:
        self._wake_takers(len(self._takers))

    def _end(self, error: QwerqError | None) -> None:
        if self._is_over:
            return
        self._is_over = True
        self._over.set()
        if self._share is not None:
            self._share.cancel()
        self._error = error
        if not self._ready.done():
            self._ready.set_exception(error or ClosedError())
        if not self._is_leaseless or error is None:
            self._items.clear()
        self._wake_all()


class _Loop[T]:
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
