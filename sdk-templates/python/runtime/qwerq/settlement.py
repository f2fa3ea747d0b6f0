"""The outcome of a handler call, for assertions in tests."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from . import opcode
from .contract import MessageType, decoder
from .lease import LeaseAction
from .progress import Progress
lazy from .stand_in_messages import Sent

__all__ = ["Outcome", "outcome_of"]


@dataclass(frozen=True)
class Outcome:
    """Describes how a handler under test settled its message."""

    settlement: str
    """`acked`, `retried`, `snoozed`, `rejected` or `released`."""
    reason: str = ""
    """The failure reason, as a dead letter would record it."""
    delay: float | None = None
    """The redelivery delay of a retry or snooze in seconds, or None for the queue's backoff."""
    stack: str = field(default="", compare=False, repr=False)
    """The stack trace of the failed handler, or empty if there is none."""
    published: Sequence[Sent] = field(default=(), compare=False, repr=False)
    """The messages published during `testing.handle` or `testing.handle_batch`."""
    result: bytes | None = field(default=None, compare=False, repr=False)
    """The encoded result of a `process` handler. Use `body` to decode it."""
    progress: Sequence[Progress] = field(default=(), compare=False, repr=False)
    """The handler's progress reports. They are throttled only with `StandIn.deliver`."""

    def body[M: MessageType](self, kind: type[M]) -> M:
        """Decodes the result as `kind`. Raises `ValueError` if there is no result."""
        if self.result is None:
            raise ValueError(f"there is no result: {self!r}")
        return decoder(kind)(self.result)

    @property
    def acked(self) -> bool:
        """Whether the message was acknowledged."""
        return self.settlement == "acked"

    @property
    def retried(self) -> bool:
        """Whether the attempt failed, so that the message would be retried."""
        return self.settlement == "retried"

    @property
    def snoozed(self) -> bool:
        """Whether the message was postponed without using up an attempt."""
        return self.settlement == "snoozed"

    @property
    def rejected(self) -> bool:
        """Whether the message would be dead-lettered without further retries."""
        return self.settlement == "rejected"


_SETTLEMENTS = {
    opcode.ACK: "acked",
    opcode.NACK: "retried",
    opcode.REJECT: "rejected",
    opcode.RELEASE: "released",
}


def outcome_of(
    action: LeaseAction, published: Sequence[Sent] = (), progress: Sequence[Progress] = ()
) -> Outcome:
    """Converts a settlement to an `Outcome`."""
    if action.opcode == opcode.ACK and action.reason:
        # Its result could not be sent.
        action = LeaseAction(opcode.REJECT, action.reason)
    delay = None if action.delay_ms is None else action.delay_ms / 1000
    return Outcome(
        "snoozed" if action.snooze else _SETTLEMENTS[action.opcode],
        action.reason,
        delay,
        action.stack,
        published,
        action.result,
        progress,
    )
