"""Received messages and the methods that settle them. `lease` tracks their leases."""

from asyncio import Future
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime
from threading import get_ident
from time import monotonic
from typing import Any

from . import opcode, varint
from .durations import Duration, date, delay_milliseconds, milliseconds, seconds
from .errors import DecodeError, invalid
from .event_loop import DONE, call_soon, confirmed
from .failure import limited
from .flow_control import PRIORITY_DEFAULT
from .lease import ACK, HELD, LOST, RELEASE, Lease, LeaseAction, snoozed
from .message_id import MessageId
from .parts import PartCounts
from .progress import progress_of
from .report import warn, warn_once
from .stand_in_state import Errors
from .unawaited import check_calls

__all__ = ["Decode", "Message", "Source", "StoredMessage", "raw"]


Decode = Callable[[bytes], Any]
"""Decodes a payload. Any exception means that the payload is invalid."""


def raw(payload: bytes) -> bytes:
    """Where there is no contract, the body is the payload."""
    return payload


class Source:
    """The queue name and decoder shared by the messages of a subscription or request."""

    __slots__ = (
        "dead_letter_handler",
        "decode",
        "errors",
        "is_leaseless",
        "is_replay",
        "message_type",
        "queue",
    )

    def __init__(self, queue: str, decode: Decode = raw, message_type: str = "message") -> None:
        self.queue = queue
        self.decode = decode
        self.message_type = message_type
        # Whether the subscription has no group, so that nothing is retried.
        self.is_leaseless = False
        # Whether a handler reads it without a group, and must not drop events. See `replay`.
        self.is_replay = False
        # The name of the function that handles these messages, if they are dead letters.
        self.dead_letter_handler = ""
        # Where a test broker collects the exceptions of handlers.
        self.errors: Errors | None = None


class StoredMessage[T]:
    """A message read from the broker, with its payload and metadata."""

    seq: int = 0
    """The message's sequence number in the queue, or its offset in the stream."""
    attempt: int = 0
    """The number of this delivery attempt within the consumer group, starting at 1."""
    is_last_attempt: bool = False
    """Whether the message will not be retried if this attempt fails.

    Always False if the queue retries forever.
    """
    skipped: int = 0
    """In a stream, how many preceding messages retention deleted before the group read them."""
    schema_version: int = 0
    """The contract version that validated the payload, or 0 if the queue has no contract."""
    ordering_key: str = ""
    """The ordering key set by the publisher, or empty."""
    lane: str = ""
    """The message's lane, or empty for the unnamed lane."""
    priority: int = PRIORITY_DEFAULT
    """The priority, from 0 to 9. Higher priorities are delivered first. Defaults to 4."""
    delay_key: str = ""
    """The delay key set by the publisher, or empty."""
    payload: bytes = b""
    """The encoded message, exactly as published."""

    _id: bytes = bytes(16)
    _published_at: bytes = b"\0"
    """A varint of Unix milliseconds, decoded on demand."""
    _headers: Sequence[tuple[str, str]] = ()
    _lease_id: bytes = b""
    _lease_ms: int = 0
    _warning: str = ""
    _is_unreadable: bool = False
    """Whether this is a dead letter that its handler's contract version would misread."""
    _follows: int | None = None
    """The sequence number of the previous message in its key run."""
    _body: Any = None

    def __init__(self, source: Source) -> None:
        self._source = source

    @property
    def queue(self) -> str:
        """The name of the queue that the message came from."""
        return self._source.queue

    @property
    def id(self) -> MessageId:
        """The message ID: the publisher's own, or a ULID assigned by the broker."""
        return MessageId(self._id)

    @property
    def published_at(self) -> datetime:
        """When the broker accepted the message, in UTC."""
        return date(varint.read(self._published_at, 0)[0])

    @property
    def headers(self) -> Mapping[str, str]:
        """The publisher's headers, plus any `qwerq-` headers added by the broker."""
        return dict(self._headers)

    @property
    def parts(self) -> PartCounts | None:
        """For a fan-in message, the outcomes of its parts when it became due; otherwise None."""
        return PartCounts.of(self.headers)

    @property
    def body(self) -> T:
        """The decoded payload. Raises `DecodeError` if it does not match the contract's type."""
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
        return (
            f"<{type(self).__name__} {self.id} queue={self.queue!r} seq={self.seq} "
            f"attempt={self.attempt}>"
        )


class Message[T](StoredMessage[T]):
    """A delivered message, leased to this consumer until it is settled.

    Settle it with `ack`, `nack`, `snooze`, `reject` or `release`; a `Worker` does so automatically.
    These methods do not wait for the broker. A subscription's lease survives a broker restart or
    failover. If the lease has ended, they have no effect and the message is redelivered. Use
    `ack_confirmed` or `reject_confirmed` to detect that.

    The client renews the lease until the message is settled or garbage collected, or `max_lease`
    has passed.

    All methods are thread-safe. Outside the client's event loop, methods that return an awaitable
    block instead and need no `await`.
    """

    _lease: Lease | None = None
    _ack: LeaseAction = ACK
    """The settlement to send when the handler returns."""
    _outcome: LeaseAction | None = None
    """In a replay, how the attempt has settled the message."""
    _failure: BaseException | None = None
    """In a replay, what the handler has raised."""

    @property
    def lease_id(self) -> bytes | None:
        """The lease ID for `Client.ack_leases` and related methods, or None without a lease."""
        return self._lease_id or None

    @property
    def is_held(self) -> bool:
        """Whether the message is unsettled and, as far as the client knows, still leased."""
        return self._lease is not None and self._lease.state == HELD

    @property
    def is_stale(self) -> bool:
        """Whether the lease is known to have ended before it was settled."""
        return self._lease is not None and self._lease.state == LOST

    def progress(self, percent: float, text: str = "") -> None:
        """Reports progress from 0 to 100 percent, which `Queue.status` then shows.

        Call it as often as you like: the client sends at most four reports a second, and always the
        last one.
        """
        if self._lease is not None:
            self._lease.grant.leases.progress(self._lease, progress_of(percent, text))

    def ack(self) -> None:
        """Acknowledges the message as processed, without waiting for the broker."""
        check_calls()
        self._settle(ACK)

    def nack(self, reason: str = "", *, delay: Duration | None = None) -> None:
        """Fails this attempt, so that the message is redelivered after `delay`.

        The delay defaults to the queue's retry backoff. If this was the last attempt, the dead
        letter records `reason`.
        """
        self._settle(
            LeaseAction(
                opcode.NACK, limited(reason), None if delay is None else delay_milliseconds(delay)
            )
        )

    def snooze(self, delay: Duration) -> None:
        """Redelivers the message after `delay` without using up an attempt.

        Later messages with the same ordering key keep waiting for it.
        """
        self._settle(snoozed(milliseconds(delay)))

    def reject(self, reason: str = "") -> None:
        """Dead-letters the message with `reason`, unless `on_failure` drops or retries it."""
        self._settle(LeaseAction(opcode.REJECT, limited(reason)))

    def release(self) -> None:
        """Returns the message to the queue without using up an attempt."""
        self._settle(RELEASE)

    def ack_confirmed(self) -> Awaitable[None]:
        """Like `ack`, but returns an awaitable that completes once the ack is durable.

        Raises `RefusedError` (`stale-lease`) if the lease has ended.
        """
        check_calls()
        return self._settle_confirmed(ACK)

    def reject_confirmed(self, reason: str = "") -> Awaitable[None]:
        """Like `reject`, but returns an awaitable that completes once the rejection is durable.

        Raises `RefusedError` (`stale-lease`) if the lease has ended.
        """
        return self._settle_confirmed(LeaseAction(opcode.REJECT, limited(reason)))

    def extend(self, length: Duration) -> Awaitable[None]:
        """Sets the lease to expire `length` from now, and uses that length for later renewals.

        This is rarely needed, because the client renews leases automatically. Awaiting the result
        is optional, and waits for the broker's confirmation. Raises `RefusedError` (`stale-lease`)
        if the lease has ended.
        """
        lease = self._lease
        if lease is None:
            return DONE
        leases, new = lease.grant.leases, seconds(length)
        return confirmed(leases.loop, lambda: leases.extend(lease, new))

    def _settle(self, action: LeaseAction) -> None:
        lease = self._lease
        if lease is None:
            self._settle_without_lease(action)
            return
        leases = lease.grant.leases
        if leases.thread != get_ident():
            call_soon(leases.loop, self._settle, action)
            return
        if (
            monotonic() > lease.ends_at if lease.state == HELD else lease.state == LOST
        ) and action is not RELEASE:
            self._log_too_late(lease)
        leases.settle(lease, action)

    def _settle_without_lease(self, action: LeaseAction) -> None:
        if self._source.is_replay:
            # The first settlement counts, except that a failure ends a snooze.
            earlier = self._outcome
            is_waiting = earlier is not None and (earlier.snooze or earlier is RELEASE)
            if earlier is None or (is_waiting and action.is_failure):
                self._outcome = action
        elif self._source.is_leaseless and action.opcode in (opcode.NACK, opcode.REJECT):
            warn_once(
                "a consumer without a group drops failed and snoozed messages; name a group to get "
                "retries and dead letters",
                queue=self.queue,
            )

    def _returned(self, result: bytes, contract: bytes) -> None:
        """Stores the handler's result, to be sent with the ack."""
        if self._lease is None:
            raise invalid("a reader without a consumer group cannot acknowledge messages")
        self._ack = LeaseAction(opcode.ACK, result=result, contract=contract)

    def _refuse_result(self, reason: str) -> None:
        """An ack with an empty result and a reason makes a dead letter. A reject would follow
        `on_failure`, which may do the work again.
        """
        if self._lease is not None and self._lease.state == HELD:
            self._lease.grant.leases.settle_answered(
                self._lease, LeaseAction(opcode.ACK, limited(reason), result=b"")
            )

    def _ack_result(self) -> None:
        """Sends the ack with the result stored by `_returned`. Runs in the event loop."""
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

    def _settle_confirmed(self, action: LeaseAction) -> Awaitable[None]:
        lease = self._lease
        if lease is None:
            self._settle_without_lease(action)
            return DONE
        leases = lease.grant.leases
        return confirmed(leases.loop, lambda: leases.settle_confirmed(lease, action))

    def __del__(self) -> None:
        lease = self._lease
        if lease is None or not lease.is_taken or (lease.state != HELD and not lease.is_awaited):
            return
        leases = lease.grant.leases
        if leases.thread != get_ident():
            call_soon(leases.loop, leases.drop, lease)
        else:
            leases.drop(lease)
