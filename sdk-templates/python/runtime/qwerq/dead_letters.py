"""Dead letters: messages that a group has given up on.

The broker does bulk work in pieces and says where it stopped; the functions here go on from there
until all is done.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic, TypedDict, TypeVar

from . import opcode
from .admin import Admin
from .codec import encode
from .delivery import Source, StoredMessage
from .delivery_decoder import decode_fetched, read_message
from .durations import epoch_milliseconds
from .errors import QwerqError, from_wire
from .message_id import MessageId
from .request import Request
from .wire import DeadLetters as WireDeadLetters
from .wire import Redrive
from .wire import Redriven as WireRedriven

__all__ = ["DeadLetter", "DeadLetterFilter", "Redriven", "dead_letters", "redrive"]

T = TypeVar("T")


class DeadLetterFilter(TypedDict, total=False):
    """Chooses dead letters. What is not given does not narrow the choice."""

    group: str
    """The consumer group that they belong to."""
    reason: str
    """`max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched` or `parts-failed`.
    """
    id: MessageId
    """That of one message."""
    since: datetime
    """They became dead letters not before that time."""
    until: datetime
    """They became dead letters before that time."""


class DeadLetter(StoredMessage[T], Generic[T]):
    """A message that became a dead letter, and why. `seq` is its position in the dead letter queue."""

    @property
    def reason(self) -> str:
        """`max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched` or
        `parts-failed`.
        """
        return self.headers.get("qwerq-reason", "")

    @property
    def error(self) -> str:
        """What the consumer said, or the violation of the contract."""
        return self.headers.get("qwerq-error", "")

    @property
    def stack(self) -> str:
        """Where the handler has failed; empty: not known."""
        return self.headers.get("qwerq-stack", "")

    @property
    def group(self) -> str:
        """The consumer group that it belongs to; empty: none."""
        return self.headers.get("qwerq-group", "")

    @property
    def attempts(self) -> int:
        """How many deliveries ended."""
        text = self.headers.get("qwerq-attempts", "")
        return int(text) if text.isdecimal() else 0

    @property
    def failed_at(self) -> datetime | None:
        """When it became a dead letter."""
        try:
            return datetime.fromisoformat(
                self.headers.get("qwerq-failed-at", "").replace("Z", "+00:00")
            )
        except ValueError:
            return None


@dataclass
class Redriven:
    """What became of dead letters that were sent back."""

    redriven: int = 0
    """How many went back."""
    refused: int = 0
    """How many stay, since the contract or a limit refuses them now."""
    refusal: QwerqError | None = None
    """Why the first of those stays."""


def _wire(queue: str, chosen: DeadLetterFilter, from_seq: int) -> WireDeadLetters:
    if unknown := chosen.keys() - DeadLetterFilter.__annotations__.keys():
        raise TypeError(f"dead letters cannot be chosen by: {', '.join(sorted(unknown))}")
    since, until = chosen.get("since"), chosen.get("until")
    return WireDeadLetters(
        queue=queue,
        group=chosen.get("group", ""),
        id=bytes(chosen.get("id", b"")),
        reason=chosen.get("reason", ""),
        since_ms=None if since is None else epoch_milliseconds(since),
        until_ms=None if until is None else epoch_milliseconds(until),
        from_seq=from_seq,
    )


async def dead_letters(
    admin: Admin, source: Source, chosen: DeadLetterFilter
) -> AsyncIterator[DeadLetter[Any]]:
    """The dead letters of a queue, oldest first."""
    next_seq: int | None = 0
    while next_seq is not None:
        request = Request(
            opcode.DEAD_LETTERS,
            encode(_wire(source.queue, chosen, next_seq)),
            opcode.FETCHED,
            repeats=True,
        )
        payload = await admin.send(request)
        fetched = decode_fetched(payload)
        for at, end in fetched.messages:
            letter = DeadLetter[Any](source)
            read_message(letter, payload, at, end)
            yield letter
        next_seq = fetched.next_seq


async def redrive(admin: Admin, queue: str, chosen: DeadLetterFilter) -> Redriven:
    """Sends dead letters back to the group that each comes from, with their attempts counted anew."""
    total = Redriven()
    next_seq: int | None = 0
    while next_seq is not None:
        piece = await admin.ask(
            opcode.REDRIVE, Redrive(_wire(queue, chosen, next_seq)), opcode.REDRIVEN, WireRedriven
        )
        total.redriven += piece.redriven
        total.refused += piece.refused
        if total.refusal is None and piece.refusal is not None:
            total.refusal = from_wire(piece.refusal)
        next_seq = piece.next_seq
    return total
