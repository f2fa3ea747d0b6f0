"""Tracks, renews and settles the leases of one client.

Settlements are batched into notes, which `session` sends as frames. The messages that the program
has keep their leases when the connection ends, and the next connection claims them. All other
leases end with their connection.
"""

from asyncio import Future, get_running_loop
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from math import inf
from threading import get_ident
from time import monotonic
from typing import NamedTuple

from . import opcode, wire
from .codec import encode, utf8
from .durations import milliseconds
from .errors import DisconnectedError, QwerqError, stale_lease
from .progress import Progress, Throttle
from .report import BLOCKED_ADVICE, warn
from .shutdown import Running
from .unawaited import watched
from .varint import write

__all__ = [
    "ACK",
    "MAX_LEASE_OVER",
    "RELEASE",
    "Grant",
    "Lease",
    "LeaseAction",
    "Leases",
    "Note",
    "snoozed",
]

NOTE_LEASES_MAX = 4096
"""The maximum number of leases per frame."""

RENEW_PART = 6
"""Renewal checks per lease length. Each lease is thus renewed within a third of its length."""

LEASE_MAX = 12 * 60 * 60.0
"""The longest lease that a broker gives, in seconds."""

LEASE_ID_BYTES = 24

LAST_WORD = 0.25
"""The margin in seconds before expiry at which a lease past `max_lease` is settled."""

OVERDUE_MIN = 2.0
"""The minimum seconds without renewal before a lease is presumed lost."""

MAX_LEASE_OVER = "the lease ran out after max_lease"


class LeaseAction(NamedTuple):
    """An operation on leases, such as an ack or a renewal: its opcode and arguments."""

    opcode: int
    reason: str = ""
    delay_ms: int | None = None
    length_ms: int = 0
    waiting: bool = False
    """Of a renewal: the program has not taken the messages, so the broker may recall them."""
    snooze: bool = False
    """Of a NACK: the delivery counts no attempt."""
    stack: str = ""
    """The stack trace of the failed handler, or empty if there is none."""
    result: bytes | None = None
    """For an ACK, the handler's encoded result."""
    contract: bytes = b""
    """The fingerprint of the result's contract."""
    progress: Progress | None = None
    """For a PROGRESS, the report."""
    claim: int | None = None
    """For the leases of an earlier connection: their subscription, or 0 in a settlement."""

    @property
    def settles(self) -> bool:
        """Whether the operation ends its leases."""
        return self.opcode not in (opcode.EXTEND_VISIBILITY, opcode.PROGRESS)

    @property
    def is_failure(self) -> bool:
        """Whether this is a reject, or a nack that is no snooze."""
        return self.opcode in (opcode.NACK, opcode.REJECT) and not self.snooze


def snoozed(delay_ms: int) -> LeaseAction:
    """Returns the settlement that snoozes a message."""
    return LeaseAction(opcode.NACK, "snoozed", delay_ms, snooze=True)


ACK = LeaseAction(opcode.ACK)
RELEASE = LeaseAction(opcode.RELEASE)

UNSETTLED = LeaseAction(opcode.NACK, "the consumer ended before it had settled the message")
"""The settlement of messages still in progress when the client closes."""

INTERRUPTED = UNSETTLED._replace(delay_ms=0)
"""The same for a loop's first attempt, if a shutdown was still waiting for it.

It skips the backoff, so that later messages do not overtake. A loop that has ended by itself may
have failed, so its message backs off.
"""

FETCH_CLAIM = 0xFFFF_FFFF
"""Stands for the subscription in the claim of a fetched message."""

HELD = 0
LOST = 1
SETTLED = 2
DROPPED = 3


class Grant:
    """The properties shared by leases that arrived in one frame."""

    __slots__ = ("at", "detached", "leases", "length", "renewed_until", "reports_begun", "source")

    def __init__(
        self,
        leases: Leases,
        source: int | object,
        length: float,
        detached: bool,
        reports_begun: bool,
    ) -> None:
        self.leases = leases
        # The number of a subscription, or a fetch.
        self.source = source
        self.at = monotonic()
        # In seconds. A detached one outlives the connection and ends by its time.
        self.length = length
        self.detached = detached
        # Whether to notify the broker as soon as the application takes a message.
        self.reports_begun = reports_begun
        self.renewed_until = self.at + leases.max_lease


class Lease:
    """The client's record of one message's lease."""

    state: int = HELD
    is_taken: bool = False
    """Whether the application has received the message."""
    is_retry: bool = False
    """Whether a subscription has received the message after a failed attempt."""
    is_awaited: bool = False
    """Whether `close` waits for this lease to be settled."""
    length: float | None = None
    """The lease length set by `extend`, in seconds."""
    renewed_at: float | None = None

    lost_because: str = ""
    """Why it is LOST."""
    is_ended: bool = False
    """The broker has ended it, so the message may not come again."""
    cancels: bool = False
    """The broker wants its handler cancelled."""
    is_logged: bool = False
    """Whether the broker's ending of this lease was logged."""
    throttle: Throttle | None = None
    """The rate limiter for progress reports, created on first use."""

    def __init__(self, id: bytes, grant: Grant, ends_at: float) -> None:
        self.id = id
        self.grant = grant
        # When it runs out, or has run out, without a renewal.
        self.ends_at = ends_at

    def renew(self, now: float, length: float) -> None:
        """Records a renewal. An expired lease stays expired."""
        self.renewed_at = now
        if now <= self.ends_at and not self.grant.detached:
            self.ends_at = now + length

    def last_moment(self) -> float:
        """Returns the deadline for settling: after `max_lease`, just before expiry."""
        return max(
            self.grant.renewed_until,
            self.ends_at - min(LAST_WORD, (self.length or self.grant.length) / RENEW_PART),
        )

    def why_lost(self) -> str:
        """Why the lease ended before it was settled."""
        if self.lost_because:
            return self.lost_because
        if self.ends_at >= self.grant.renewed_until:
            return MAX_LEASE_OVER
        return f"its lease had run out, because the event loop was blocked. {BLOCKED_ADVICE}"


class Note:
    """One operation on several leases, sent as one frame."""

    __slots__ = ("action", "leases", "waiters")

    def __init__(self, action: LeaseAction, waiters: list[Future[None]] | None) -> None:
        self.action = action
        self.leases: list[bytes] = []
        # One future per lease, or None if no confirmation is requested.
        self.waiters = waiters

    def payload(self) -> bytes:
        """Encodes the frame's payload."""
        if self.action.progress is not None:
            return encode(wire.Progress(self.leases[0], False, *self.action.progress))
        out: list[bytes] = []
        if all([len(lease) == LEASE_ID_BYTES for lease in self.leases]):
            if self.leases:
                out = [b"", *self.leases]
        else:
            out = [
                b"",
                *(lease.ljust(LEASE_ID_BYTES, b"\0")[:LEASE_ID_BYTES] for lease in self.leases),
            ]
        rest = b"\x10\x01" if self.waiters is not None else b""
        if self.action.delay_ms is not None:
            rest += b"\x18" + write(self.action.delay_ms)
        if self.action.reason:
            reason = utf8(self.action.reason, "the reason")
            rest += b"\x22" + write(len(reason)) + reason
        if self.action.length_ms:
            rest += b"\x28" + write(self.action.length_ms)
        if self.action.waiting:
            rest += b"\x30\x01"
        if self.action.snooze:
            rest += b"\x38\x01"
        if self.action.stack:
            stack = self.action.stack.encode()
            rest += b"\x42" + write(len(stack)) + stack
        if self.action.result is not None:
            rest += b"\x4a" + write(len(self.action.result)) + self.action.result
        if self.action.contract:
            rest += b"\x52" + write(len(self.action.contract)) + self.action.contract
        if self.action.claim is not None:
            rest += b"\x58" + write(self.action.claim)
        return b"\x0a\x18".join(out) + rest

    def agree(self) -> None:
        """Completes all waiters successfully."""
        for waiter in self.waiters or ():
            if not waiter.done():
                waiter.set_result(None)

    def fail(self, error: QwerqError) -> None:
        """Fails all waiters with `error`."""
        for waiter in self.waiters or ():
            if not waiter.done():
                waiter.set_exception(error)


class Leases:
    """The leases of one client."""

    def __init__(
        self, running: Running, max_lease: float, changed: Callable[[], object] = lambda: None
    ) -> None:
        """Creates an empty table. `changed` is called when there is something to send or renew."""
        # Only this loop and thread may touch leases; other threads schedule their changes.
        self.loop = get_running_loop()
        self.thread = get_ident()
        self._held: dict[bytes, Lease] = {}
        self._running = running
        self.max_lease = max_lease
        self._changed = changed
        self._report_now: Callable[[], object] = lambda: None
        self._notes: list[Note] = []
        # Notes that need no confirmation and can still take more leases.
        self._open: dict[LeaseAction, Note] = {}
        # Not empty while there is no connection.
        self._closed_because = ""
        self.sweep_due: float | None = None

    def __len__(self) -> int:
        return len(self._held)

    @property
    def has_notes(self) -> bool:
        """Whether any notes are waiting to be sent."""
        return bool(self._notes)

    @property
    def has_unsent(self) -> bool:
        """Whether a settlement waits for a connection. A lost RELEASE does no harm."""
        return bool(self._closed_because) and any(
            note.action.settles and note.action != RELEASE for note in self._notes
        )

    @property
    def are_claimable(self) -> bool:
        """Whether the next connection could claim all leases."""
        return all(map(self._is_claimable, self._held.values()))

    def hold(
        self,
        ids: Iterable[bytes],
        source: int | object,
        length: float,
        detached: bool = False,
        reports_begun: bool = False,
    ) -> list[Lease]:
        """Registers leases that arrived together. Detached leases are not renewed."""
        grant = Grant(self, source, length, detached, reports_begun)
        ends_at = inf if detached or length <= 0 else grant.at + length
        leases = [Lease(id, grant, ends_at) for id in ids]
        if self._closed_because:
            for lease in leases:
                self._lose(lease, self._closed_because)
            return leases
        for lease in leases:
            self._held[lease.id] = lease
        if not detached and length > 0 and leases:
            self._expect_sweep(grant.at + length / RENEW_PART)
        return leases

    def take(self, lease: Lease) -> None:
        """Marks the message as handed to the application."""
        lease.is_taken = True
        if not lease.grant.detached:
            lease.is_awaited = True
            self._running.count += 1

    def report_begun(self, lease: Lease) -> None:
        """A renewal without `waiting` tells the broker that the program has the message."""
        lease.renew(monotonic(), lease.grant.length)
        self._write(
            LeaseAction(opcode.EXTEND_VISIBILITY, length_ms=milliseconds(lease.grant.length)),
            lease.id,
        )

    def stop_awaiting(self, lease: Lease) -> None:
        """Stops `close` from waiting for this lease."""
        if lease.is_awaited:
            lease.is_awaited = False
            self._running.end()

    def drop(self, lease: Lease) -> None:
        """Lets a garbage collected message's lease expire, unless `close` will return it."""
        self.stop_awaiting(lease)
        if lease.state == HELD and not lease.grant.detached and not self._running.is_stopping:
            self._remove(lease, DROPPED)

    def settle(self, lease: Lease, action: LeaseAction) -> bool:
        """Queues a settlement. Returns False if the lease has already ended."""
        if lease.is_awaited:
            self.stop_awaiting(lease)
        if lease.state != HELD:
            return False
        if lease.throttle is not None:
            lease.throttle.flush()
        lease.state = SETTLED
        del self._held[lease.id]
        note = self._open.get(action)
        if note is None or len(note.leases) >= NOTE_LEASES_MAX:
            note = Note(action, None)
            self._notes.append(note)
            self._open[action] = note
            self._changed()
        note.leases.append(lease.id)
        return True

    @watched
    async def settle_confirmed(self, lease: Lease, action: LeaseAction) -> None:
        """Settles and waits until durable. Raises `stale-lease` if the lease has ended."""
        await self.settle_answered(lease, action)

    def settle_answered(self, lease: Lease, action: LeaseAction) -> Future[None]:
        """As `settle_confirmed`, but it settles at once, and nobody needs to await the answer."""
        self.stop_awaiting(lease)
        if lease.state != HELD:
            raise stale_lease()
        if lease.throttle is not None:
            lease.throttle.flush()
        self._remove(lease, SETTLED)
        return self.send_confirmed(action, lease.id)

    def progress(self, lease: Lease, progress: Progress) -> None:
        """Reports progress from any thread. Has no effect once the lease has ended."""
        if lease.throttle is None:
            # By its id, so that the lease and its throttle are no cycle for the garbage collector.
            lease.throttle = Throttle(self.loop, self.thread, partial(self._report, lease.id))
        lease.throttle.report(progress)

    def _report(self, id: bytes, progress: Progress) -> None:
        if id in self._held and not self._closed_because:
            note = Note(LeaseAction(opcode.PROGRESS, progress=progress), None)
            note.leases.append(id)
            self._notes.append(note)
            # The handler may block the event loop next.
            self._report_now()

    def settled_by_id(self, ids: Iterable[bytes]) -> None:
        """Stops tracking leases that were settled by ID instead of through their messages."""
        for id in ids:
            lease = self._held.get(id)
            if lease is not None:
                self.stop_awaiting(lease)
                self._remove(lease, SETTLED)

    def extend(self, lease: Lease, length: float) -> Future[None]:
        """Renews with a new length (0 for the original), and returns the confirmation future."""
        if lease.state != HELD:
            raise stale_lease()
        lease.length = min(length, LEASE_MAX) or lease.grant.length
        now = monotonic()
        lease.renew(now, lease.length)
        if not lease.grant.detached:
            self._expect_sweep(now + lease.length / RENEW_PART)
        return self.send_confirmed(
            LeaseAction(opcode.EXTEND_VISIBILITY, length_ms=milliseconds(lease.length)), lease.id
        )

    def send_confirmed(self, action: LeaseAction, id: bytes) -> Future[None]:
        """Queues an operation, and returns a future that completes once it is durable."""
        waiter: Future[None] = get_running_loop().create_future()
        # Avoid asyncio's "exception was never retrieved" warning.
        waiter.add_done_callback(_look_at)
        # A confirmation also covers all earlier frames, so only the last note can be joined.
        last = self._notes[-1] if self._notes else None
        if (
            last is None
            or last.waiters is None
            or not last.leases
            or last.action != action
            or action.result is not None
            or len(last.leases) >= NOTE_LEASES_MAX
        ):
            last = Note(action, [])
            self._notes.append(last)
        assert last.waiters is not None
        last.leases.append(id)
        last.waiters.append(waiter)
        self._changed()
        return waiter

    def confirm_all(self) -> Future[None]:
        """Returns a future that completes once all earlier notes are durable."""
        waiter: Future[None] = self.loop.create_future()
        waiter.add_done_callback(_look_at)
        self._notes.append(Note(ACK, [waiter]))
        self._changed()
        return waiter

    def take_notes(self) -> Sequence[Note]:
        """Removes and returns the pending notes."""
        notes = self._notes
        if notes:
            self._notes = []
            self._open.clear()
        return notes

    def sweep(self, now: float) -> None:
        """Queues due renewals, and releases prefetched messages whose leases are too old."""
        if self.sweep_due is None or now < self.sweep_due:
            return
        self.sweep_due = None
        for lease in list(self._held.values()):
            grant = lease.grant
            length = grant.length if lease.length is None else lease.length
            if grant.detached or length <= 0:
                continue
            since = now - (grant.at if lease.renewed_at is None else lease.renewed_at)
            if not lease.is_taken and since > max(length, OVERDUE_MIN):
                # The broker delivers the message again, so this copy would be handled twice.
                self.release([lease.id])
                warn(
                    "a waiting message is delivered again: the client could not renew its lease "
                    f"of {length:g} s for {since:.1f} s"
                )
            elif now < grant.renewed_until:
                if since >= length / RENEW_PART:
                    lease.renew(now, length)
                    self._write(
                        LeaseAction(
                            opcode.EXTEND_VISIBILITY,
                            length_ms=milliseconds(length),
                            waiting=not lease.is_taken,
                        ),
                        lease.id,
                    )
                self._expect_sweep(now + length / RENEW_PART)
            elif not lease.is_taken and now < lease.last_moment():
                self._expect_sweep(lease.last_moment())
            elif not lease.is_taken:
                self.release([lease.id])

    def lose(self, subscription: int) -> None:
        """The broker has taken back the leases of a subscription."""
        for lease in [lease for lease in self._held.values() if lease.grant.source == subscription]:
            self._lose(lease, "its lease ended with its subscription")

    def recall(self, ids: Iterable[bytes]) -> None:
        """Releases the listed messages, except those that the application has taken."""
        self.release(
            [id for id in dict.fromkeys(ids) if id in self._held and not self._held[id].is_taken]
        )

    def end(self, ids: Iterable[bytes], why: str, cancels: bool) -> None:
        """Marks leases as ended by the broker, so that they are not renewed or settled."""
        for id in ids:
            lease = self._held.get(id)
            if lease is not None:
                lease.is_ended, lease.cancels = True, cancels
                self._lose(lease, why)

    def give_back(self, subscription: int | None = None) -> None:
        """Returns the unsettled messages of one subscription or of all, except detached ones.

        Messages that the application took use up an attempt (only the oldest of each fetch), so
        that a message that always stops the program is eventually dead-lettered.
        """
        fetches: set[object] = set()
        for lease in list(self._held.values()):
            source = lease.grant.source
            if lease.grant.detached or subscription not in (None, source):
                continue
            has_failed = lease.is_taken and source not in fetches
            if not isinstance(source, int):
                fetches.add(source)
            is_interrupted = self._running.is_stopping and lease.is_awaited
            skips_backoff = is_interrupted and isinstance(source, int) and not lease.is_retry
            nack = INTERRUPTED if skips_backoff else UNSETTLED
            self._give_back(lease, nack if has_failed else RELEASE)

    def release_unclaimable(self) -> None:
        """Releases the leases that would end with the connection, without using up an attempt."""
        for lease in list(self._held.values()):
            if not lease.grant.detached and not self._is_claimable(lease):
                self._give_back(lease, RELEASE)

    def _give_back(self, lease: Lease, action: LeaseAction) -> None:
        self.stop_awaiting(lease)
        self._lose(lease, "its lease ended when the subscription or the connection was closed")
        self._write(action, lease.id)

    def give_back_untaken(self, subscription: int) -> None:
        """Releases a subscription's prefetched messages without using up an attempt."""
        self.release(
            [
                lease.id
                for lease in self._held.values()
                if lease.grant.source == subscription and not lease.is_taken
            ]
        )

    def release(self, ids: Iterable[bytes]) -> None:
        """Gives messages back that nobody has looked at."""
        for id in ids:
            if id in self._held:
                self._remove(self._held[id], LOST)
            self._write(RELEASE, id)

    def connected(self, changed: Callable[[], object], report_now: Callable[[], object]) -> None:
        """Queues the claims for a new connection. `report_now` flushes immediately."""
        self._changed = changed
        self._report_now = report_now
        self._closed_because = ""

        queued = list(self.take_notes())
        self._notes = [note for note in queued if note.action.settles]
        for note in self._notes:
            note.action = note.action._replace(claim=0)

        now = monotonic()
        for lease in self._held.values():
            length = lease.length or lease.grant.length
            lease.renewed_at = now
            lease.ends_at = now + length
            source = lease.grant.source
            subscription = source if isinstance(source, int) else FETCH_CLAIM
            claim = LeaseAction(
                opcode.EXTEND_VISIBILITY, length_ms=milliseconds(length), claim=subscription
            )
            self._write(claim, lease.id)

        # Of the other notes only `extend` is still needed, and it has to follow its lease's claim.
        self._notes += [note for note in queued if not note.action.settles and note.waiters]

    def disconnected(self, why: object) -> None:
        """Keeps the leases and notes that the next connection can claim, and gives up the rest."""
        self._closed_because = (
            f"its lease was lost with the connection: {why or 'the client is closed'}"
        )
        for lease in list(self._held.values()):
            if not self._is_claimable(lease):
                self._lose(lease, self._closed_because)
            elif not lease.is_taken:
                self.release([lease.id])
            else:
                # While there is no connection, only `max_lease` ends it.
                lease.ends_at = max(lease.ends_at, lease.grant.renewed_until)

    def unanswered(self, note: Note) -> None:
        """Fails a note that was in flight, except an `extend` that can follow a claim."""
        if not note.action.settles:
            self._notes.append(note)
        else:
            note.fail(DisconnectedError(True))

    def fail_waiters(self) -> None:
        """Fails the pending confirmations with `stale-lease`. Their notes stay queued."""
        for note in self._notes:
            if note.leases:
                note.fail(stale_lease())

    def _is_claimable(self, lease: Lease) -> bool:
        return not lease.grant.detached and monotonic() <= lease.ends_at

    def close(self) -> None:
        """Gives up all leases and notes, after `disconnected`."""
        for lease in list(self._held.values()):
            self._lose(lease, self._closed_because)
        for note in self.take_notes():
            note.fail(stale_lease())

    def _lose(self, lease: Lease, why: str) -> None:
        lease.lost_because = why
        self._remove(lease, LOST)

    def _remove(self, lease: Lease, state: int) -> None:
        lease.state = state
        self._held.pop(lease.id, None)

    def _write(self, action: LeaseAction, id: bytes) -> None:
        note = self._open.get(action)
        if note is None or len(note.leases) >= NOTE_LEASES_MAX:
            note = Note(action, None)
            self._notes.append(note)
            self._open[action] = note
        note.leases.append(id)
        self._changed()

    def _expect_sweep(self, at: float) -> None:
        if self.sweep_due is None or at < self.sweep_due:
            self.sweep_due = at
            self._changed()


def _look_at(waiter: Future[None]) -> None:
    if not waiter.cancelled():
        waiter.exception()
