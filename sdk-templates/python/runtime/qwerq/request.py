"""What is on its way to the broker and wants an answer, and what is left for connections to do. It
outlives them.
"""

from __future__ import annotations

from asyncio import Future, get_running_loop
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from . import opcode
from .delivery_decoder import Deliver
from .errors import DisconnectedError, ProtocolError, QwerqError, call_lost
from .frame import Frame
from .publish_batch import PublishQueue
from .publish_window import Window
from .retry_key import RetryKeys
from .shutdown import Running
from .wire import Call, Consume, ConsumeAck

if TYPE_CHECKING:
    from .session import Session

__all__ = [
    "OVERLOADED_PAUSE",
    "OVERLOADED_RETRIES_MAX",
    "Receiver",
    "Request",
    "Sent",
    "Work",
    "expect",
]

OVERLOADED_RETRIES_MAX = 10
"""How often a publish or request is sent again after `overloaded` before the caller gets to know.
"""

OVERLOADED_PAUSE = 0.05
"""How many seconds to wait after `overloaded` when the broker does not say."""


class Sent(Protocol):
    """A correlated frame without an answer."""

    def answered(self, session: Session, frame: Frame) -> None:
        """The reply has come."""

    def refused(self, session: Session, error: QwerqError) -> None:
        """The broker has answered with an error."""

    def lost(self, session: Session) -> None:
        """The connection was lost before."""


class Receiver(Protocol):
    """A subscription or a responder as the connection sees it."""

    number: int
    was_open: bool
    """The broker has agreed once."""
    needs_0_1_1: str
    """What of it needs a broker with the feature `0.1.1`; empty: nothing."""

    @property
    def queue(self) -> str:
        """The queue that it consumes or serves."""
        ...

    def consume(self) -> Consume:
        """What opens it; a reader that keeps its own position goes on there."""
        ...

    def opened(self, ack: ConsumeAck) -> None:
        """The broker has agreed, for the first time or again."""

    def delivered(self, session: Session, data: bytes, deliver: Deliver) -> None:
        """Messages have arrived."""

    def called(self, session: Session, call: Call) -> None:
        """A call has arrived."""

    def recalled(self) -> None:
        """Messages that waited have gone back to the broker."""

    def lost(self) -> None:
        """The connection is gone, and with it all leases."""

    def ended(self, error: QwerqError | None) -> None:
        """It is over: with an error, or because it was closed."""

    def halt(self) -> None:
        """`stop_taking` will follow, and no message is handed out until then. Any thread and a
        signal handler may call this.
        """

    def stop_taking(self) -> None:
        """The client closes: nothing more is taken."""


class Work:
    """What waits for a connection."""

    def __init__(self, window: Window) -> None:
        self.window = window
        # In their order; one that nobody waits for leaves at once.
        self.requests: dict[Request, None] = {}
        self.publish_queues: list[PublishQueue] = []
        self.receivers: dict[int, Receiver] = {}
        self.running = Running()
        # Each cancels those of its handlers whose messages an operator has taken. They run on after
        # their subscription has ended.
        self.cancellers: set[Callable[[], None]] = set()
        # The log has said that the broker knows no snooze.
        self.is_warned_of_snooze = False
        # The client is closing, and nothing runs any more: nothing new comes.
        self.is_closing = False
        self.retry_keys = RetryKeys()
        # How many PUBLISH frames the broker has answered.
        self.publish_answers = 0

    def has_any(self) -> bool:
        """Something waits to be sent."""
        return bool(self.requests) or any(queue.has_work() for queue in self.publish_queues)

    def list(self, queue: PublishQueue, *, first: bool = False) -> None:
        """The queue has something to publish."""
        if not queue.is_listed:
            queue.is_listed = True
            self.publish_queues.insert(0 if first else len(self.publish_queues), queue)


class Request:
    """A request and who waits for its reply."""

    __slots__ = (
        "expect",
        "flow_control",
        "id",
        "is_cancelled",
        "may_wait",
        "needs_0_1_1",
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
        flow_control: str = "",
        needs_0_1_1: str = "",
    ) -> None:
        self.opcode = opcode
        self.payload = payload
        self.expect = expect
        # Twice is like once, so that it may be sent again after a lost connection.
        self.repeats = repeats
        # It may wait for somebody other than the broker.
        self.may_wait = may_wait
        # What of it needs a broker with the feature `flow-control`; empty: nothing.
        self.flow_control = flow_control
        # The same for the feature `0.1.1`.
        self.needs_0_1_1 = needs_0_1_1
        # How often the broker has answered `overloaded`.
        self.refusals = 0
        self.is_cancelled = False
        # The id under which the present connection has it.
        self.id: int | None = None
        self.reply: Future[tuple[bytes, Session]] = get_running_loop().create_future()

    def fail(self, error: QwerqError) -> None:
        """Tells whoever waits."""
        if not self.reply.done():
            self.reply.set_exception(error)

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
        if error.code == "unsupported":
            error = type(error)(
                error.code,
                f"{error.message}; the broker has version {session.agreed.broker_version}",
                details=error.details,
            )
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
                else DisconnectedError(True)
            )


def expect(frame: Frame, wanted: int) -> None:
    """The broker answers each request in one way."""
    if frame.opcode != wanted:
        raise ProtocolError(
            "malformed-message",
            f"the broker answered {opcode.name_of(frame.opcode)} instead of {opcode.name_of(wanted)}",
        )
