"""What a publisher says and what it gets back, and how both are written.

Messages come by the thousand, so this is written by hand and not by `codec`. Knows no connection;
read on in `publish_batch`.
"""

from __future__ import annotations

import warnings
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
    FLOW_OPTIONS,
    LANE_BYTES_MAX,
    SET_OPTIONS,
    UNIQUE_KEY_BYTES_MAX,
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
    """Everything that a publisher can say about a message beside its payload."""

    headers: Mapping[str, str] | None
    """Names that start with `qwerq-` are the broker's; at most 64 headers and 32 KiB."""
    ordering_key: str | None
    """Messages of one key are delivered one at a time and in order, within a group."""
    lane: str | None
    """The lane, such as a tenant: lanes take turns. At most 128 bytes. A queue with `lane_by` takes
    the lane from the payload instead.
    """
    priority: int | None
    """From 0 to 9; a higher one goes first. Default: 4."""
    idempotency_key: str | None
    """A second publish with the same key within the queue's dedup window stores nothing.

    It also makes the publish safe to repeat, so that the client does so by itself after a lost
    connection. For a batch the first message gets the key, the others `key#1`, `key#2` and so on.
    """
    delay: Duration | None
    """Deliver no sooner than so long from now."""
    deliver_at: datetime | None
    """Deliver no sooner than then."""
    delay_key: str | None
    """Names a delayed message. It replaces the delayed message with the same key, and `cancel`
    removes it. At most 256 bytes.
    """
    max_delay: Duration | None
    """With a `delay_key`: the message is due after so long at the latest, however often it is
    replaced. The first publish fixes that time.
    """
    unique_key: str | None
    """The publish is a duplicate while a message with this key waits and no group has begun it. At
    most 1,024 bytes. It cannot have a delay.
    """
    parts: Parts | None
    """The message waits for parts. It needs a `delay_key`, and a delay as its deadline.
    `publish_parts` sets this.
    """
    part: Part | None
    """The message is a part that another one waits for. `publish_parts` sets this."""
    ttl: Duration | None
    """Expire so long after falling due."""
    id: MessageId | UUID | str | None
    """The publisher's own id, or a UUID; without one the broker makes a ULID."""


NO_OPTIONS: PublishOptions = {}

_KNOWN = frozenset(PublishOptions.__annotations__)

DURABILITIES = ("unknown", "fsync", "interval", "none", "quorum")


class _Ack:
    """What a PUBLISH_ACK says about all of its messages."""

    __slots__ = ("contract_unknown", "durability")

    def __init__(self) -> None:
        self.durability = 0
        self.contract_unknown = False


class Published:
    """The broker's receipt for one message: it is stored as `durability` says."""

    seq: int | None = None
    """Its position in the queue; None while it is delayed."""
    schema_version: int = 0
    """The version of the contract that it was accepted under; 0 on a queue without one."""
    duplicate: bool = False
    """The idempotency key, the unique key, the set or the part was known, and nothing was stored.
    """
    replaced: bool = False
    """The message has replaced a delayed one with the same delay key."""
    late: bool = False
    """The message is stored, but it is a part that nothing waits for any more."""
    dead_lettered: QwerqError | None = None
    """Set when the message breaks the contract and the queue sends such ones to its dead letter
    queue: the violation.
    """

    def __init__(self, id: bytes, ack: _Ack) -> None:
        self._id = id
        self._ack = ack

    @property
    def id(self) -> MessageId:
        """The message's id; for a duplicate, the first one's."""
        return MessageId(self._id)

    @property
    def durability(self) -> str:
        """What the acknowledgement promises: `fsync`, `interval`, `none` or `quorum`."""
        number = self._ack.durability
        return DURABILITIES[number] if number < len(DURABILITIES) else DURABILITIES[0]

    @property
    def contract_unknown(self) -> bool:
        """The broker does not know the contract that this publisher was generated from; the active
        version judged instead.
        """
        return self._ack.contract_unknown

    def __repr__(self) -> str:
        return f"Published(id={self.id!r}, seq={self.seq}, durability={self.durability!r}, duplicate={self.duplicate})"


class PublishedParts(NamedTuple):
    """The receipts of a set."""

    waiting: Published
    """That of the message that follows the parts."""
    parts: list[Published]


def _bytes_field(tag: int, value: bytes) -> bytes:
    return varint.write(tag) + varint.write(len(value)) + value


# What stands before the payload of a message without options, by the payload's length.
_HEADS: dict[int, bytes] = {}
_HEADS_MAX = 4096


def encode_item(payload: bytes, options: PublishOptions, retry_key: str | None) -> bytes:
    """The field `items` of a PUBLISH with one message. `retry_key` is the client's own, where the
    caller gave none.
    """
    if not options and retry_key is None:
        size = len(payload)
        head = _HEADS.get(size)
        if head is None:
            inner = b"\x0a" + varint.write(size) if size else b""
            head = b"\x12" + varint.write(len(inner) + size) + inner
            if size < _HEADS_MAX:
                _HEADS[size] = head
        return head + payload
    item = (_bytes_field(0x0A, payload) if payload else b"") + _encode_options(options, retry_key)
    return _bytes_field(0x12, item)


def _encode_options(options: PublishOptions, retry_key: str | None) -> bytes:
    if not options.keys() <= _KNOWN:
        raise TypeError(
            f"no such option of a publish: {', '.join(sorted(options.keys() - _KNOWN))}"
        )
    out: list[bytes] = []
    for name, value in (options.get("headers") or {}).items():
        header = _bytes_field(0x0A, utf8(name, "the name of a header")) + _bytes_field(
            0x12, utf8(value, f"the header `{name}`")
        )
        out.append(_bytes_field(0x12, header))
    if (ordering_key := options.get("ordering_key")) is not None and ordering_key != "":
        out.append(_bytes_field(0x1A, utf8(ordering_key, "the ordering key")))
    key = options.get("idempotency_key")
    if key == "":
        warnings.warn(
            "an empty idempotency key is none: it prevents no duplicates",
            RuntimeWarning,
            stacklevel=2,
        )
    if key is None or key == "":
        key = retry_key
    if key is not None:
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
    if not FLOW_OPTIONS.isdisjoint(options):
        if (lane := options.get("lane")) is not None:
            out.append(_bytes_field(0x4A, checked_text(lane, "the lane", LANE_BYTES_MAX)))
        if (priority := options.get("priority")) is not None:
            out.append(b"\x50" + varint.write(checked_priority(priority)))
        if (delay_key := options.get("delay_key")) is not None:
            out.append(
                _bytes_field(0x5A, checked_text(delay_key, "the delay key", DELAY_KEY_BYTES_MAX))
            )
    if not SET_OPTIONS.isdisjoint(options):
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
    dead_lettered = 0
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
        else:
            tag, at = varint.read(data, at - 1)
            at = skip(data, at, tag)
    if error is not None and not dead_lettered:
        return error
    published.dead_lettered = error
    return published
