"""Decodes MESSAGE and FETCHED frames. This is a hot path, so it bypasses the generic `codec`."""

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
    """The start and end offset of each message in the frame."""
    report_begun: bool
    """Whether to notify the broker as soon as the application takes a message."""


class Fetched(NamedTuple):
    """The decoded envelope of a FETCHED frame."""

    messages: list[tuple[int, int]]
    next_seq: int | None
    """The start of the next page, or None on the last page."""


def decode_deliver(data: bytes) -> Deliver:
    """Decodes a MESSAGE frame's subscription number and message offsets."""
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
    """Decodes a FETCHED frame's message offsets and next page."""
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
    """Decodes `data[at:end]` into `message`."""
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
            # Rarely used, so decoded lazily. The varint has six bytes until the year 2109.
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
        elif tag == 0x80 and data[at] == 0x01:  # field 16 has a two-byte tag
            is_last, at = varint.read(data, at + 1)
            message.is_last_attempt = is_last != 0
        elif tag == 0x8A and data[at] == 0x01:
            size, at = varint.read(data, at + 1)
            message._warning = data[at : at + size].decode()
            at += size
        elif tag == 0x90 and data[at] == 0x01:
            message._follows, at = varint.read(data, at + 1)
        elif tag == 0xA0 and data[at] == 0x01:
            is_unreadable, at = varint.read(data, at + 1)
            message._is_unreadable = is_unreadable != 0
        else:
            tag, at = varint.read(data, at - 1)
            at = skip(data, at, tag)


def lease_ids(data: bytes, messages: list[tuple[int, int]]) -> list[bytes]:
    """Extracts the lease IDs of messages that are to be released unread."""
    found: list[bytes] = []
    for at, end in messages:
        message = StoredMessage[bytes](NOWHERE)
        read_message(message, data, at, end)
        if message._lease_id:
            found.append(message._lease_id)
    return found
