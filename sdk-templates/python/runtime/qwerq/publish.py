"""Publish options and confirmations, and their wire encoding.

This is a hot path, so it bypasses the generic `codec`. See `publish_batch` for batching.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple, TypedDict
from uuid import UUID

from . import varint
from .codec import decode, skip, utf8
from .durations import Duration, epoch_milliseconds, milliseconds
from .errors import QwerqError, from_wire
from .flow_control import (
    DELAY_KEY_BYTES_MAX,
    LANE_BYTES_MAX,
    UNIQUE_KEY_BYTES_MAX,
    check_idempotency_key,
    checked_priority,
    checked_text,
)
from .message_id import MessageId
from .parts import Part, Parts, encode_part, encode_parts
from .wire import Error

__all__ = [
    "NO_OPTIONS",
    "PublishOptions",
    "Published",
    "PublishedParts",
    "decode_publish_ack",
    "encode_item",
]


class PublishOptions(TypedDict, total=False):
    """Keyword options of `Queue.publish` and the other publish methods."""

    headers: Mapping[str, str] | None
    """Message headers: at most 64, and 32 KiB in total. The prefix `qwerq-` is reserved."""
    ordering_key: str | None
    """Within a group, messages with the same key are delivered in order, one at a time."""
    lane: str | None
    """The lane for fair scheduling, such as a tenant ID, of at most 128 bytes.

    Lanes take turns in delivery. A queue with `lane_by` reads the lane from the payload instead.
    """
    priority: int | None
    """The priority, from 0 to 9. Higher priorities are delivered first. Defaults to 4."""
    idempotency_key: str | None
    """Deduplicates publishes that have the same key within the queue's dedup window.

    With a key, the client also resends the message after a lost connection. In a batch, the first
    message gets the key and the others get `key#1`, `key#2` and so on.
    """
    delay: Duration | None
    """Delays delivery by at least this duration."""
    deliver_at: datetime | None
    """Delays delivery until this time, which must have a time zone."""
    delay_key: str | None
    """Identifies a delayed message, in at most 256 bytes.

    Publishing with the same key replaces the message, and `Queue.cancel` removes it.
    """
    max_delay: Duration | None
    """Limits how long replacements can postpone a message, counted from the first publish.

    Requires a `delay_key`.
    """
    unique_key: str | None
    """Skips the publish as a duplicate while another message holds this key.

    That message holds it until it has started or finished, as the queue's `unique_until` says. At
    most 1,024 bytes. Cannot be combined with a delay key.
    """
    parts: Parts | None
    """Makes this a fan-in message; normally set by `Queue.publish_parts`.

    Requires a `delay_key`, and a delay as the deadline.
    """
    part: Part | None
    """Makes this message a part of a fan-in; normally set by `Queue.publish_parts`."""
    ttl: Duration | None
    """The time to live, counted from when the message becomes due."""
    id: MessageId | UUID | str | None
    """The message ID. By default the broker assigns a ULID."""


NO_OPTIONS: PublishOptions = {}

_KNOWN = frozenset(PublishOptions.__annotations__)

DURABILITIES = ("unknown", "fsync", "interval", "none", "quorum")


class _Ack:
    """The PUBLISH_ACK fields shared by all of its messages."""

    __slots__ = ("contract_unknown", "durability")

    def __init__(self) -> None:
        self.durability = 0
        self.contract_unknown = False


class Published:
    """The broker's confirmation of a published message."""

    seq: int | None = None
    """The message's sequence number in the queue, or None if it is delayed."""
    schema_version: int = 0
    """The contract version that validated the payload, or 0 if the queue has no contract."""
    duplicate: bool = False
    """Whether nothing was stored because the broker already had the message.

    Duplicates are detected by idempotency key, unique key, fan-in set or part.
    """
    replaced: bool = False
    """Whether the message replaced a delayed message with the same delay key."""
    late: bool = False
    """Whether this part was stored after its fan-in message had stopped waiting."""
    dead_lettered: QwerqError | None = None
    """The contract violation, if the queue dead-lettered the message instead of refusing it."""

    def __init__(self, id: bytes, ack: _Ack) -> None:
        self._id = id
        self._ack = ack

    @property
    def id(self) -> MessageId:
        """The message ID. For a duplicate, this is the ID of the original message."""
        return MessageId(self._id)

    @property
    def durability(self) -> str:
        """The durability level of the confirmation: `fsync`, `interval`, `none` or `quorum`."""
        number = self._ack.durability
        return DURABILITIES[number] if number < len(DURABILITIES) else DURABILITIES[0]

    @property
    def contract_unknown(self) -> bool:
        """Whether the publisher's contract is unknown to the broker.

        If so, the message was validated against the active version, if the queue has one.
        """
        return self._ack.contract_unknown

    def __repr__(self) -> str:
        return (
            f"Published(id={self.id!r}, seq={self.seq}, durability={self.durability!r}, "
            f"duplicate={self.duplicate})"
        )


class PublishedParts(NamedTuple):
    """The confirmations returned by `Queue.publish_parts`."""

    waiting: Published
    """The confirmation of the fan-in message."""
    parts: list[Published]


def _bytes_field(tag: int, value: bytes) -> bytes:
    return varint.write(tag) + varint.write(len(value)) + value


# Cached encoding prefixes for messages without options, by the lengths of payload and retry key.
_HEADS: dict[int, bytes] = {}
_HEADS_MAX = 4096

# The tag and length of the field `idempotency_key`, by the length of a retry key.
_KEY_HEADS = [bytes((0x22, size)) for size in range(0x80)]


def encode_item(payload: bytes, options: PublishOptions, retry_key: bytes | None) -> bytes:
    """The field `items` of a PUBLISH with one message. `retry_key` is the client's own, where the
    caller gave none.
    """
    key = b"" if retry_key is None else _KEY_HEADS[len(retry_key)] + retry_key
    if not options:
        size = len(payload)
        sizes = size << 8 | len(key)
        head = _HEADS.get(sizes)
        if head is None:
            inner = b"\x0a" + varint.write(size) if size else b""
            head = b"\x12" + varint.write(len(inner) + size + len(key)) + inner
            if size < _HEADS_MAX:
                _HEADS[sizes] = head
        return head + payload + key
    item = (_bytes_field(0x0A, payload) if payload else b"") + _encode_options(options) + key
    return _bytes_field(0x12, item)


def _encode_options(options: PublishOptions) -> bytes:
    if not options.keys() <= _KNOWN:
        raise TypeError(f"unknown publish option: {', '.join(sorted(options.keys() - _KNOWN))}")
    out: list[bytes] = []
    for name, value in (options.get("headers") or {}).items():
        header = _bytes_field(0x0A, utf8(name, "the name of a header")) + _bytes_field(
            0x12, utf8(value, f"the header `{name}`")
        )
        out.append(_bytes_field(0x12, header))
    if (ordering_key := options.get("ordering_key")) is not None and ordering_key != "":
        out.append(_bytes_field(0x1A, utf8(ordering_key, "the ordering key")))
    if (key := options.get("idempotency_key")) is not None:
        check_idempotency_key(key)
        out.append(_bytes_field(0x22, utf8(key, "the idempotency key")))
    delay, deliver_at, ttl = options.get("delay"), options.get("deliver_at"), options.get("ttl")
    if delay is not None:
        out.append(b"\x28" + varint.write(milliseconds(delay)))
    if deliver_at is not None:
        out.append(b"\x30" + varint.write(epoch_milliseconds(deliver_at)))
    if ttl is not None:
        out.append(b"\x38" + varint.write(milliseconds(ttl)))
    if (own_id := options.get("id")) is not None:
        out.append(_bytes_field(0x42, MessageId.of(own_id)))
    if (lane := options.get("lane")) is not None:
        out.append(_bytes_field(0x4A, checked_text(lane, "the lane", LANE_BYTES_MAX)))
    if (priority := options.get("priority")) is not None:
        out.append(b"\x50" + varint.write(checked_priority(priority)))
    if (delay_key := options.get("delay_key")) is not None:
        out.append(
            _bytes_field(0x5A, checked_text(delay_key, "the delay key", DELAY_KEY_BYTES_MAX))
        )
    if (max_delay := options.get("max_delay")) is not None:
        out.append(b"\x68" + varint.write(milliseconds(max_delay)))
    if (unique_key := options.get("unique_key")) is not None:
        out.append(
            _bytes_field(0x72, checked_text(unique_key, "the unique key", UNIQUE_KEY_BYTES_MAX))
        )
    if (parts := options.get("parts")) is not None:
        out.append(_bytes_field(0x7A, encode_parts(parts)))
    if (part := options.get("part")) is not None:
        out.append(_bytes_field(0x82, encode_part(part)))
    return b"".join(out)


def decode_publish_ack(data: bytes) -> list[Published | QwerqError]:
    """One result for each message, in their order."""
    results: list[Published | QwerqError] = []
    ack = _Ack()
    at, end = 0, len(data)
    while at < end:
        tag = data[at]
        at += 1
        if tag == 0x0A:
            size = data[at]
            at += 1
            if size > 0x7F:
                size, at = varint.read(data, at - 1)
            results.append(_read_result(data, at, at + size, ack))
            at += size
        elif tag == 0x10:
            ack.durability, at = varint.read(data, at)
        elif tag == 0x18:
            value, at = varint.read(data, at)
            ack.contract_unknown = value != 0
        else:
            tag, at = varint.read(data, at - 1)
            at = skip(data, at, tag)
    return results


def _read_result(data: bytes, at: int, end: int, ack: _Ack) -> Published | QwerqError:
    published = Published(b"", ack)
    error: QwerqError | None = None
    dead_lettered = resent = 0
    while at < end:
        tag = data[at]
        at += 1
        if tag == 0x0A:
            size = data[at]
            at += 1
            published._id = data[at : at + size]
            at += size
        elif tag == 0x10:
            published.seq, at = varint.read(data, at)
        elif tag == 0x18:
            published.schema_version = data[at]
            at += 1
            if published.schema_version > 0x7F:
                published.schema_version, at = varint.read(data, at - 1)
        elif tag == 0x20:
            duplicate, at = varint.read(data, at)
            published.duplicate = duplicate != 0
        elif tag == 0x2A:
            size, at = varint.read(data, at)
            error = from_wire(decode(Error, data[at : at + size]))
            at += size
        elif tag == 0x30:
            dead_lettered, at = varint.read(data, at)
        elif tag == 0x38:
            replaced, at = varint.read(data, at)
            published.replaced = replaced != 0
        elif tag == 0x40:
            late, at = varint.read(data, at)
            published.late = late != 0
        elif tag == 0x48:
            resent, at = varint.read(data, at)
        else:
            tag, at = varint.read(data, at - 1)
            at = skip(data, at, tag)
    if error is not None and not dead_lettered:
        return error
    if resent:
        published.duplicate = False  # the caller has published it once
    published.dead_lettered = error
    return published
