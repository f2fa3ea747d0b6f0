"""A message on loan: its contents, and what its holder says about it in the end. The loan itself is
kept in `lease`.
"""

from __future__ import annotations

from asyncio import Future
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from threading import get_ident
from time import monotonic
from typing import Any, Generic, TypeVar

from . import opcode, varint
from .durations import Duration, date, delay_milliseconds, milliseconds, seconds
from .errors import DecodeError, invalid
from .event_loop import DONE, call_soon, confirmed
from .failure import limited
from .flow_control import PRIORITY_DEFAULT
from .lease import ACK, HELD, LOST, RELEASE, Lease, Say, snoozed
from .message_id import MessageId
from .parts import PartCounts
from .progress import progress_of
from .report import warn
from .unawaited import check_calls

__all__ = ["Decode", "Message", "Source", "StoredMessage", "raw"]

T = TypeVar("T")

Decode = Callable[[bytes], Any]
"""Turns a payload into a body. Whatever it raises says that the payload is none."""


def raw(payload: bytes) -> bytes:
    """Where there is no contract, the body is the payload."""
    return payload


class Source:
    """What the messages of one subscription or request have in common."""

    __slots__ = ("decode", "message_type", "queue")

    def __init__(self, queue: str, decode: Decode = raw, message_type: str = "message") -> None:
        self.queue = queue
        self.decode = decode
        self.message_type = message_type


class StoredMessage(Generic[T]):
    """A stored message. `delivery_decoder` fills it in; what the broker did not say has these
    values.
    """

    seq: int = 0
    """Its position in the queue, or its offset in the stream."""
    attempt: int = 0
    """Which delivery of this message to this group it is, from 1."""
    skipped: int = 0
    """Streams: so many messages before this one were removed by retention before the group saw
    them.
    """
    schema_version: int = 0
    """The version of the contract that it was accepted under; 0 on a queue without one."""
    ordering_key: str = ""
    """As published; empty: none."""
    lane: str = ""
    """Its lane; empty: the unnamed lane."""
    priority: int = PRIORITY_DEFAULT
    """From 0 to 9; 4 if the publisher gave none."""
    delay_key: str = ""
    """As published; empty: none."""
    payload: bytes = b""
    """As published, byte for byte."""

    _id: bytes = bytes(16)
    _published_at: bytes = b"\0"
    """As the wire has it, in milliseconds."""
    _headers: Sequence[tuple[str, str]] = ()
    _lease_id: bytes = b""
    _lease_ms: int = 0
    _body: Any = None

    def __init__(self, source: Source) -> None:
        self._source = source

    @property
    def queue(self) -> str:
        """The queue that it came from."""
        return self._source.queue

    @property
    def id(self) -> MessageId:
        """The message's id, a ULID when the broker made it."""
        return MessageId(self._id)

    @property
    def published_at(self) -> datetime:
        """When the broker accepted it, in UTC."""
        return date(varint.read(self._published_at, 0)[0])

    @property
    def headers(self) -> Mapping[str, str]:
        """As published, and the broker's own on dead letters."""
        return dict(self._headers)

    @property
    def parts(self) -> PartCounts | None:
        """Of a message that has waited for parts: how they had ended when it fell due."""
        return PartCounts.of(self.headers)

    @property
    def body(self) -> T:
        """The message. Raises DecodeError when the payload is not what the contract says."""
        body = self._body
        if body is None:
            source = self._source
            try:
                body = source.decode(self.payload)
            except Exception as error:
                raise DecodeError(
                    f"the payload (queue {source.queue}, seq {self.seq})",
                    source.message_type,
                    error,
                ) from error
            self._body = body
        result: T = body
        return result

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} queue={self.queue!r} seq={self.seq} attempt={self.attempt}>"


class Message(StoredMessage[T]):
    """A message that this consumer holds a lease on. Settle it: `ack`, `nack`, `snooze`, `reject`
    or `release`. A worker does so by itself.

    None of them waits. When the lease has ended, with a lost connection for instance, they do
    nothing, and the message is delivered again. `ack_confirmed` and the like say so. Until the
    message is settled the client renews its lease, or until nothing refers to the message any more.

    All may be called from other threads, as by a handler that is a plain function. There those that
    can be awaited wait by themselves.
    """

    _lease: Lease | None = None
    _ack: Say = ACK
    """What is said when the handler has returned."""

    @property
    def lease_id(self) -> bytes | None:
        """What `Client.ack_leases` and its like take; None for a reader without leases."""
        return self._lease_id or None

    @property
    def is_held(self) -> bool:
        """Whether the lease still waits to be settled, as far as this side knows."""
        return self._lease is not None and self._lease.state == HELD

    @property
    def is_stale(self) -> bool:
        """Whether the lease is known to have ended before it was settled."""
        return self._lease is not None and self._lease.state == LOST

    def progress(self, percent: float, text: str = "") -> None:
        """Says how far the work is, from 0 to 100, for whoever asks for the message's `status`.

        Call it as often as you like: four reports a second leave, and the last one follows. Raises
        `unsupported` if the broker is older than 0.1.1.
        """
        if self._lease is not None:
            self._lease.grant.leases.progress(self._lease, progress_of(percent, text))

    def ack(self) -> None:
        """The message is done."""
        check_calls()
        self._settle(ACK)

    def nack(self, reason: str = "", *, delay: Duration | None = None) -> None:
        """The attempt failed. The message comes again after `delay`, or after the queue's backoff.
        The reason is for its dead letter.
        """
        self._settle(
            Say(opcode.NACK, limited(reason), None if delay is None else delay_milliseconds(delay))
        )

    def snooze(self, delay: Duration) -> None:
        """The message comes again after `delay`, and keeps its ordering key until then. That costs
        no attempt.
        """
        self._settle(snoozed(milliseconds(delay)))

    def reject(self, reason: str = "") -> None:
        """The message is hopeless: it goes to the dead letters at once, with the reason for whoever
        looks at them.
        """
        self._settle(Say(opcode.REJECT, limited(reason)))

    def release(self) -> None:
        """Gives the message back as if it had not been delivered."""
        self._settle(RELEASE)

    def ack_confirmed(self) -> Awaitable[None]:
        """`await` it: the message is done, and that is durable. Raises `stale-lease` when the lease
        has ended.
        """
        check_calls()
        return self._settle_confirmed(ACK)

    def reject_confirmed(self, reason: str = "") -> Awaitable[None]:
        """As `reject`, and durable when it was awaited. Raises `stale-lease` when the lease has
        ended.
        """
        return self._settle_confirmed(Say(opcode.REJECT, limited(reason)))

    def extend(self, length: Duration) -> Awaitable[None]:
        """Makes the lease end so long from now, and renews it for as long from then on. Only a hint
        to the broker: renewals go on by themselves.

        `await` it to know that the broker has agreed, or do not.
        """
        lease = self._lease
        if lease is None:
            return DONE
        leases, new = lease.grant.leases, seconds(length)
        return confirmed(leases.loop, lambda: leases.extend(lease, new))

    def _settle(self, say: Say) -> None:
        lease = self._lease
        if lease is None:
            return
        leases = lease.grant.leases
        if leases.thread != get_ident():
            call_soon(leases.loop, self._settle, say)
            return
        if (
            monotonic() > lease.ends_at if lease.state == HELD else lease.state == LOST
        ) and say is not RELEASE:
            self._log_too_late(lease)
        leases.settle(lease, say)

    def _returned(self, result: bytes, contract: bytes) -> None:
        """The handler has returned a result, which leaves with the ack."""
        if self._lease is None:
            raise invalid("a reader without a group has no acks")
        self._ack = Say(opcode.ACK, result=result, contract=contract)

    def _refuse_result(self, reason: str) -> None:
        """An ack with an empty result and a reason makes a dead letter. A reject would follow
        `on_failure`, which may do the work again.
        """
        if self._lease is not None and self._lease.state == HELD:
            self._lease.grant.leases.settle_answered(
                self._lease, Say(opcode.ACK, limited(reason), result=b"")
            )

    def _ack_result(self) -> None:
        """In the event loop, after `_returned`."""
        lease, queue, what = (
            self._lease,
            self.queue,
            f"message {self.id}, attempt {self.attempt}: its result is not confirmed",
        )
        if lease is not None and lease.state == HELD:

            def tell(answer: Future[None]) -> None:
                if not answer.cancelled() and answer.exception() is not None:
                    warn(f"{what}: {answer.exception()}", queue=queue)

            # Only the answer tells that the broker has refused a result.
            lease.grant.leases.settle_answered(lease, self._ack).add_done_callback(tell)
        elif self.is_stale:
            self._settle(ACK)  # it says why the lease has ended
        else:
            warn(f"{what}: the message was settled before the handler returned", queue=queue)

    def _log_too_late(self, lease: Lease) -> None:
        if not lease.is_logged:
            lease.is_logged = lease.is_ended
            what = (
                "its result does not count"
                if lease.is_ended
                else "settled too late, so it is delivered again"
            )
            warn(
                f"message {self.id}, attempt {self.attempt}: {what}: {lease.why_lost()}",
                queue=self.queue,
            )

    def _settle_confirmed(self, say: Say) -> Awaitable[None]:
        lease = self._lease
        if lease is None:
            return DONE
        leases = lease.grant.leases
        return confirmed(leases.loop, lambda: leases.settle_confirmed(lease, say))

    def __del__(self) -> None:
        lease = self._lease
        if lease is None or not lease.is_taken or (lease.state != HELD and not lease.is_awaited):
            return
        leases = lease.grant.leases
        if leases.thread != get_ident():
            call_soon(leases.loop, leases.drop, lease)
        else:
            leases.drop(lease)
