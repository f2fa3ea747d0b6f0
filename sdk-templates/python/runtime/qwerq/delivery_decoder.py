"""Reads the messages of MESSAGE and FETCHED. They come by the thousand, so this is written by hand
and not by `codec`.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from . import varint
from .codec import decode, skip
from .delivery import Source, StoredMessage
from .wire import Header

__all__ = ["Deliver", "Fetched", "decode_deliver", "decode_fetched", "lease_ids", "read_message"]


NOWHERE = Source("")


class Deliver(NamedTuple):
    """Messages for a subscription."""

    subscription: int
    messages: list[tuple[int, int]]
    """Where each begins and ends."""
    report_begun: bool
    """The broker wants to know at once when the program takes one of them."""


class Fetched(NamedTuple):
    """Messages that were asked for."""

    messages: list[tuple[int, int]]
    next_seq: int | None
    """There may be more from there on."""


def decode_deliver(data: bytes) -> Deliver:
    """To whom the messages go, and where they are."""
    subscription = report_begun = 0
    messages: list[tuple[int, int]] = []
    at, end = 0, len(data)
    while at < end:
        tag = data[at]
        if tag == 0x12:
            size, at = varint.read(data, at + 1)
            messages.append((at, at + size))
            at += size
        elif tag == 0x08:
            subscription, at = varint.read(data, at + 1)
        elif tag == 0x20:
            report_begun, at = varint.read(data, at + 1)
        else:
            tag, at = varint.read(data, at)
            at = skip(data, at, tag)
    return Deliver(subscription, messages, report_begun != 0)


def decode_fetched(data: bytes) -> Fetched:
    """Where the messages are."""
    messages: list[tuple[int, int]] = []
    next_seq: int | None = None
    at, end = 0, len(data)
    while at < end:
        tag = data[at]
        if tag == 0x0A:
            size, at = varint.read(data, at + 1)
            messages.append((at, at + size))
            at += size
        elif tag == 0x10:
            next_seq, at = varint.read(data, at + 1)
        else:
            tag, at = varint.read(data, at)
            at = skip(data, at, tag)
    return Fetched(messages, next_seq)


def read_message(message: StoredMessage[Any], data: bytes, at: int, end: int) -> None:
    """Fills in a message with what lies there."""
    while at < end:
        tag = data[at]
        at += 1
        if tag == 0x10:
            message.seq = data[at]
            at += 1
            if message.seq > 0x7F:
                message.seq, at = varint.read(data, at - 1)
        elif tag == 0x0A:
            size = data[at]
            at += 1
            message._lease_id = data[at : at + size]
            at += size
        elif tag == 0x18:
            message.attempt = data[at]
            at += 1
            if message.attempt > 0x7F:
                message.attempt, at = varint.read(data, at - 1)
        elif tag == 0x28:
            message._lease_ms, at = varint.read(data, at)
        elif tag == 0x32:
            size = data[at]
            at += 1
            message._id = data[at : at + size]
            at += size
        elif tag == 0x38:
            # Few look at it, so it is read when they do. It has six bytes until the year 2109.
            begin, at = at, at + 6
            if at > end or data[at - 1] > 0x7F or data[at - 2] < 0x80:
                _, at = varint.read(data, begin)
            message._published_at = data[begin:at]
        elif tag == 0x7A:
            size = data[at]
            at += 1
            if size > 0x7F:
                size, at = varint.read(data, at - 1)
            message.payload = data[at : at + size]
            at += size
        elif tag == 0x40:
            message.schema_version = data[at]
            at += 1
            if message.schema_version > 0x7F:
                message.schema_version, at = varint.read(data, at - 1)
        elif tag == 0x4A:
            size, at = varint.read(data, at)
            header = decode(Header, data[at : at + size])
            message._headers = (*message._headers, (header.name, header.value))
            at += size
        elif tag == 0x52:
            size, at = varint.read(data, at)
            message.ordering_key = data[at : at + size].decode()
            at += size
        elif tag == 0x5A:
            size, at = varint.read(data, at)
            message.lane = data[at : at + size].decode()
            at += size
        elif tag == 0x60:
            message.priority, at = varint.read(data, at)
        elif tag == 0x6A:
            size, at = varint.read(data, at)
            message.delay_key = data[at : at + size].decode()
            at += size
        elif tag == 0x20:
            message.skipped, at = varint.read(data, at)
        else:
            tag, at = varint.read(data, at - 1)
            at = skip(data, at, tag)


def lease_ids(data: bytes, messages: list[tuple[int, int]]) -> list[bytes]:
    """The leases of messages that nobody looks at."""
    found: list[bytes] = []
    for at, end in messages:
        message = StoredMessage[bytes](NOWHERE)
        read_message(message, data, at, end)
        if message._lease_id:
            found.append(message._lease_id)
    return found
