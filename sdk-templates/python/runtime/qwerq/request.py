"""Requests and other pending work, which outlive individual connections."""

from asyncio import Future, get_running_loop
from collections.abc import Callable
from time import monotonic
from typing import Protocol

from . import opcode
from .codec import encode
from .delivery_decoder import Deliver
from .durations import milliseconds
from .errors import DisconnectedError, ProtocolError, QwerqError, call_disconnected, call_lost
from .frame import Frame
from .lease import Leases
from .orphans import Orphans
from .publish_batch import PublishQueue
from .publish_window import Window
from .recent_settlements import RecentSettlements
from .retry_key import RetryKeys
from .shutdown import Running
from .stand_in_state import UnderTest
from .unreported import UnreportedFailures
from .wire import Call, Consume, ConsumeAck
lazy from .session import Session

__all__ = [
    "OVERLOADED_PAUSE",
    "OVERLOADED_RETRIES_MAX",
    "CallRequest",
    "Receiver",
    "Request",
    "Sent",
    "Work",
    "expect",
]

OVERLOADED_RETRIES_MAX = 10
"""The maximum number of retries after `overloaded` before the error is raised."""

OVERLOADED_PAUSE = 0.05
"""The default retry delay after `overloaded`, in seconds."""


class Sent(Protocol):
    """A sent frame that is awaiting its reply."""

    def answered(self, session: Session, frame: Frame) -> None:
        """Handles the reply."""

    def refused(self, session: Session, error: QwerqError) -> None:
        """Handles an error reply."""

    def lost(self, session: Session) -> None:
        """Handles the loss of the connection before the reply."""


class Receiver(Protocol):
    """A subscription or a responder as the connection sees it."""

    number: int
    was_open: bool
    """Whether the broker has ever accepted the subscription."""

    @property
    def queue(self) -> str:
        """The name of the subscribed queue."""
        ...

    def consume(self) -> Consume:
        """Builds the CONSUME request. A groupless reader resumes at its last position."""
        ...

    def opened(self, ack: ConsumeAck) -> None:
        """Called each time the broker accepts the subscription."""

    def delivered(self, session: Session, data: bytes, deliver: Deliver) -> None:
        """Messages have arrived."""

    def called(self, session: Session, call: Call) -> None:
        """A call has arrived."""

    def recalled(self) -> None:
        """Messages that waited have gone back to the broker."""

    def lost(self) -> None:
        """The connection is gone, and with it the leases of waiting messages."""

    def ended(self, error: QwerqError | None) -> None:
        """Called when the subscription ends, with None if it was closed normally."""

    def halt(self) -> None:
        """Stops handing out messages ahead of shutdown. Safe in any thread or signal handler."""

    def stop_taking(self) -> None:
        """Unsubscribes because the client is closing."""


class Work:
    """The client state that carries over from one session to the next."""

    def __init__(self, window: Window, max_lease: float) -> None:
        self.window = window
        # An ordered set, so that cancelled requests can be removed quickly.
        self.requests: dict[Request, None] = {}
        self.publish_queues: list[PublishQueue] = []
        self.receivers: dict[int, Receiver] = {}
        self.running = Running()
        # The number of calls that are being answered.
        self.calls = 0
        self.leases = Leases(self.running, max_lease)
        self.under_test: UnderTest | None = None
        self.settlements = RecentSettlements()
        self.orphans = Orphans()
        # Called just before a connection ends, while its leases are still held.
        self.before_disconnect: set[Callable[[], None]] = set()
        # Each cancels those of its handlers whose messages an operator has taken. They run on after
        # their subscription has ended.
        self.cancellers: set[Callable[[], None]] = set()
        # Whether the warning about a broker without snooze support was logged.
        # The queues for which the unknown contract warning was logged.
        self.unknown_contracts: set[str] = set()
        # The client is closing, and nothing runs any more: nothing new comes.
        self.is_closing = False
        self.retry_keys = RetryKeys()
        self.unreported = UnreportedFailures()
        # How many PUBLISH frames the broker has answered.
        self.publish_answers = 0

    def has_any(self) -> bool:
        """Whether any request, publish or settlement is waiting to be sent."""
        return (
            bool(self.requests)
            or self.leases.has_unsent
            or any(queue.has_work() for queue in self.publish_queues)
        )

    def list(self, queue: PublishQueue, *, first: bool = False) -> None:
        """Marks the queue as having messages to send."""
        if not queue.is_listed:
            queue.is_listed = True
            self.publish_queues.insert(0 if first else len(self.publish_queues), queue)


class Request:
    """A request and the future for its reply."""

    __slots__ = (
        "expect",
        "id",
        "is_cancelled",
        "may_wait",
        "opcode",
        "payload",
        "refusals",
        "repeats",
        "reply",
    )

    def __init__(
        self,
        opcode: int,
        payload: bytes,
        expect: int,
        *,
        repeats: bool = False,
        may_wait: bool = False,
    ) -> None:
        self.opcode = opcode
        self.payload = payload
        self.expect = expect
        # Whether the request is idempotent, and so can be resent after a reconnect.
        self.repeats = repeats
        # Whether the reply may depend on another client, as for a call or a long poll.
        self.may_wait = may_wait
        # How often the broker has answered `overloaded`.
        self.refusals = 0
        self.is_cancelled = False
        # The id under which the present connection has it.
        self.id: int | None = None
        # An error is a result, so that the future never refers to the frames of its caller.
        self.reply: Future[tuple[bytes, Session] | QwerqError] = get_running_loop().create_future()

    def refresh(self, connected_at: float) -> None:
        """Updates the payload just before it is sent on a connection that began at that time."""

    def fail(self, error: QwerqError) -> None:
        """Fails the request with `error`."""
        if not self.reply.done():
            self.reply.set_result(error)

    def answered(self, session: Session, frame: Frame) -> None:
        """See `Sent`."""
        expect(frame, self.expect)
        if self.reply.done():
            session.orphaned(frame.opcode, frame.payload)
        else:
            self.reply.set_result((frame.payload, session))

    def refused(self, session: Session, error: QwerqError) -> None:
        """See `Sent`."""
        if self.is_cancelled:
            return
        if (
            error.code == "overloaded"
            and not self.may_wait
            and self.refusals < OVERLOADED_RETRIES_MAX
        ):
            self.refusals += 1
            session.after(
                error.retry_after or OVERLOADED_PAUSE,
                lambda: session.work.requests.setdefault(self),
            )
            return
        self.fail(error)

    def lost(self, session: Session) -> None:
        """See `Sent`."""
        if self.is_cancelled:
            return
        if self.repeats:
            session.again.append(self)
        else:
            session.is_unconfirmed = True
            self.fail(
                call_lost()
                if session.agreed.is_cluster and self.opcode == opcode.CALL
                else self.disconnected_error()
            )

    def disconnected_error(self) -> DisconnectedError:
        """Returns the error for a connection that ends after this request was sent."""
        return call_disconnected() if self.opcode == opcode.CALL else DisconnectedError(True)


class CallRequest(Request):
    """A call, whose timeout keeps running while it waits to be sent or resent."""

    __slots__ = ("_call", "_made_at", "_timeout")

    def __init__(self, call: Call, timeout: float) -> None:
        super().__init__(opcode.CALL, encode(call), opcode.CALL_RESPONSE, may_wait=True)
        self._call = call
        self._made_at = monotonic()
        self._timeout = timeout

    def refresh(self, connected_at: float) -> None:
        """Sets the timeout to the time left, if the call has waited for a broker."""
        if self.id is not None or self._made_at < connected_at:
            left = max(0.0, self._made_at + self._timeout - monotonic())
            self._call.timeout_ms = max(1, milliseconds(left))
            self.payload = encode(self._call)

    def turned_away(self, session: Session, error: QwerqError) -> None:
        """Handles the broker's statement that no handler has seen the call: sends it again."""
        if session.work.is_closing:
            self.fail(error)
        else:
            session.after(error.retry_after or OVERLOADED_PAUSE, lambda: self._resend(session.work))

    def _resend(self, work: Work) -> None:
        if not self.is_cancelled:
            work.requests.setdefault(self)


def expect(frame: Frame, wanted: int) -> None:
    """Raises `ProtocolError` unless the reply has the expected opcode."""
    if frame.opcode != wanted:
        raise ProtocolError(
            "malformed-message",
            f"the broker answered {opcode.name_of(frame.opcode)} instead of "
            f"{opcode.name_of(wanted)}",
        )
