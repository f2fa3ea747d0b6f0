"""A set of parts, and the message that follows when all have ended: what a publisher says about
them, and what that message tells.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from uuid import UUID

from . import wire
from .codec import encode
from .errors import invalid
from .message_id import MessageId

__all__ = ["Part", "PartCounts", "Parts", "encode_part", "encode_parts"]

PARTS_MAX = 100_000

_HEADERS = ("qwerq-parts", "qwerq-parts-acknowledged", "qwerq-parts-failed", "qwerq-parts-missing")


@dataclass(frozen=True)
class Parts:
    """What a delayed message waits for."""

    count: int
    """How many parts there are, at most 100,000. With 0 the message is due at once."""
    group: str = ""
    """The group that ends the parts; empty: the oldest group of their queue."""
    require_success: bool = False
    """Deliver the message only if every part is acknowledged, and otherwise make it a dead letter.
    """


@dataclass(frozen=True)
class Part:
    """Which part a message is, and of which set."""

    delay_key: str
    """That of the waiting message."""
    index: int
    """From 0."""
    queue: str = ""
    """That of the waiting message; empty: the part's own queue."""
    id: MessageId | UUID | str | None = None
    """That of the waiting message; None: whichever has the delay key now."""


@dataclass(frozen=True)
class PartCounts:
    """How the parts had ended when their message fell due."""

    count: int
    acknowledged: int
    failed: int
    """They became dead letters, were dropped, or expired."""
    missing: int
    """They had not ended at the deadline."""

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> PartCounts | None:
        """What the broker's headers say; None: the message has not waited for parts."""
        numbers = [headers.get(name, "") for name in _HEADERS]
        return cls(*map(int, numbers)) if all(number.isdecimal() for number in numbers) else None

    def headers(self) -> dict[str, str]:
        """The headers that say so."""
        return dict(
            zip(_HEADERS, map(str, (self.count, self.acknowledged, self.failed, self.missing)))
        )


def encode_parts(parts: Parts) -> bytes:
    """As the wire has it."""
    if not isinstance(parts, Parts):
        raise TypeError(f"the option `parts` takes `Parts(count)`, not {type(parts).__name__}")
    return encode(
        wire.Parts(
            _checked(parts.count, "the count of parts"),
            parts.group,
            require_success=bool(parts.require_success),
        )
    )


def encode_part(part: Part) -> bytes:
    """As the wire has it."""
    if not isinstance(part, Part):
        raise TypeError(
            f"the option `part` takes `Part(delay_key, index)`, not {type(part).__name__}"
        )
    id = b"" if part.id is None else MessageId.of(part.id)
    return encode(
        wire.Part(part.queue, part.delay_key, _checked(part.index, "the index of a part"), id)
    )


def _checked(number: int, what: str) -> int:
    """The broker would read only the lowest 32 bits."""
    if not isinstance(number, int) or not 0 <= number <= PARTS_MAX:
        raise invalid(f"{what} is {number!r}; use a whole number from 0 to {PARTS_MAX}")
    return number
