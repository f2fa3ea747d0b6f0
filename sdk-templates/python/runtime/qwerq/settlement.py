"""What becomes of a message, in the words of tests."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeVar

from . import opcode
from .contract import MessageType, decoder
from .lease import Say
from .progress import Progress

if TYPE_CHECKING:
    from .stand_in_messages import Sent

__all__ = ["Outcome", "outcome_of"]

M = TypeVar("M", bound=MessageType)


@dataclass(frozen=True)
class Outcome:
    """What the broker is told about a message."""

    settlement: str
    """`acked`, `retried`, `snoozed`, `rejected` or `released`."""
    reason: str = ""
    """Why, as it would stand in the dead letter."""
    delay: float | None = None
    """Of a retry or a snooze: seconds until the message comes again; None: the queue's
    `retry_backoff`.
    """
    stack: str = field(default="", compare=False, repr=False)
    """Where the handler has failed."""
    published: Sequence[Sent] = field(default=(), compare=False, repr=False)
    """Of `testing.handle` and `handle_batch`: what was published while the handler ran."""
    result: bytes | None = field(default=None, compare=False, repr=False)
    """What a handler of `process` has returned; `body` decodes it."""
    progress: Sequence[Progress] = field(default=(), compare=False, repr=False)
    """The reports that have left the handler. Of `testing.handle` and its like: all that it has
    made.
    """

    def body(self, kind: type[M]) -> M:
        """The message that the result is. Raises ValueError if there is none."""
        if self.result is None:
            raise ValueError(f"there is no result: {self!r}")
        return decoder(kind)(self.result)

    @property
    def acked(self) -> bool:
        """The message is done."""
        return self.settlement == "acked"

    @property
    def retried(self) -> bool:
        """The message comes again."""
        return self.settlement == "retried"

    @property
    def snoozed(self) -> bool:
        """The message comes again, and that costs no attempt."""
        return self.settlement == "snoozed"

    @property
    def rejected(self) -> bool:
        """The message goes to the dead letters."""
        return self.settlement == "rejected"


_SETTLEMENTS = {
    opcode.ACK: "acked",
    opcode.NACK: "retried",
    opcode.REJECT: "rejected",
    opcode.RELEASE: "released",
}


def outcome_of(
    say: Say, published: Sequence[Sent] = (), progress: Sequence[Progress] = ()
) -> Outcome:
    """What the client has said."""
    if say.opcode == opcode.ACK and say.reason:
        # Its result could not be sent.
        say = Say(opcode.REJECT, say.reason)
    delay = None if say.delay_ms is None else say.delay_ms / 1000
    return Outcome(
        "snoozed" if say.snooze else _SETTLEMENTS[say.opcode],
        say.reason,
        delay,
        say.stack,
        published,
        say.result,
        progress,
    )
