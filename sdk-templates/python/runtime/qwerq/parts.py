"""Types for fan-in: a message that is delivered once a set of parts has finished."""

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
    """Describes the set of parts that a fan-in message waits for. See `Queue.publish_parts`."""

    count: int
    """The number of parts, at most 100,000. With 0, the message is due immediately."""
    group: str = ""
    """The consumer group that must finish the parts. Defaults to their queue's oldest group."""
    require_success: bool = True
    """Whether to dead-letter the fan-in message unless every part is acknowledged."""


@dataclass(frozen=True)
class Part:
    """Marks a message as one of the parts that a fan-in message waits for."""

    delay_key: str
    """The delay key of the fan-in message."""
    index: int
    """The zero-based index of this part within its set."""
    queue: str = ""
    """The queue of the fan-in message. Defaults to the part's own queue."""
    id: MessageId | UUID | str | None = None
    """The ID of the fan-in message. Defaults to the message that now has the delay key."""


@dataclass(frozen=True)
class PartCounts:
    """The outcomes of a fan-in message's parts at the time it became due."""

    count: int
    acknowledged: int
    failed: int
    """The number of parts that were dead-lettered, dropped or expired."""
    missing: int
    """The number of parts that were unfinished at the deadline."""

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> PartCounts | None:
        """Parses the counts from message headers. Returns None unless it is a fan-in message."""
        numbers = [headers.get(name, "") for name in _HEADERS]
        return cls(*map(int, numbers)) if all(number.isdecimal() for number in numbers) else None

    def headers(self) -> dict[str, str]:
        """Returns the counts as the headers that the broker would set."""
        return dict(
            zip(_HEADERS, map(str, (self.count, self.acknowledged, self.failed, self.missing)))
        )


def encode_parts(parts: Parts) -> bytes:
    """Validates and encodes the `parts` option."""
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
    """Validates and encodes the `part` option."""
    if not isinstance(part, Part):
        raise TypeError(
            f"the option `part` takes `Part(delay_key, index)`, not {type(part).__name__}"
        )
    id = b"" if part.id is None else MessageId.of(part.id)
    return encode(
        wire.Part(part.queue, part.delay_key, _checked(part.index, "the index of a part"), id)
    )


def _checked(number: int, what: str) -> int:
    """Checks the range, because the broker would truncate the number to 32 bits."""
    if not isinstance(number, int) or not 0 <= number <= PARTS_MAX:
        raise invalid(f"{what} is {number!r}; use a whole number from 0 to {PARTS_MAX}")
    return number
