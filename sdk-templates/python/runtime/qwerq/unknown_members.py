"""Warns when a consumer may have received a oneof member that its generated code does not know.

Such a oneof looks unset, so a handler would acknowledge the message without doing its work.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import Any

from . import varint
from .delivery import StoredMessage
from .reads import Parts, end_of_field, parts_of
from .report import warn

__all__ = ["member_check"]

WARNINGS_MAX = 16


def member_check(
    kind: type[Any], reads: Sequence[str] | None, logged: set[str]
) -> Callable[[StoredMessage[Any]], None] | None:
    """Returns the check for messages of this class, or None if they have no oneof.

    `logged` collects the queue's findings, so that each is logged once.
    """
    descriptor = getattr(kind, "DESCRIPTOR", None)
    if not hasattr(descriptor, "oneofs") or not _reaches_oneof(descriptor):
        return None
    parts = None if reads is None else parts_of(descriptor, reads)

    def check(message: StoredMessage[Any]) -> None:
        if not _may_have_unknown_fields(kind, message.payload):
            return
        # A payload that protobuf has accepted must not fail because of this check.
        with suppress(ValueError, IndexError, RecursionError):
            for finding in _search(message.payload, descriptor, parts):
                if len(logged) < WARNINGS_MAX and finding not in logged:
                    logged.add(finding)
                    warn(
                        f"message {message.id} has {finding}; it may be a new member: regenerate "
                        "and deploy this consumer",
                        queue=message.queue,
                        fold=False,
                    )

    return check


def _may_have_unknown_fields(kind: Any, payload: bytes) -> bool:
    """Rules out most messages in native code, which is much faster than `_search`."""
    try:
        copy = kind.FromString(payload)
    except Exception:  # a field outside the subset has changed its type
        return True
    copy.DiscardUnknownFields()
    return len(copy.SerializePartialToString()) != len(payload)


def _search(payload: bytes, descriptor: Any, parts: Parts | None) -> Iterator[str]:
    """Describes the unknown fields of each message, nested or not, that has an unset oneof."""
    fields = descriptor.fields_by_number
    present: set[int] = set()
    end = 0
    while end < len(payload):
        tag, at = varint.read(payload, end)
        end = end_of_field(payload, at, tag)
        number = tag >> 3
        present.add(number)
        if tag & 7 == 2 and number in fields and (parts is None or number in parts):
            nested = fields[number].message_type
            if _reaches_oneof(nested):
                _, at = varint.read(payload, at)
                yield from _search(
                    payload[at:end], nested, None if parts is None else parts[number]
                )

    for name, members in _oneofs(descriptor).items():
        if members.isdisjoint(present) and (parts is None or not members.isdisjoint(parts)):
            for number in sorted(present.difference(fields)):
                yield f"unknown field {number} and no known member of oneof {name}"
            return


@cache
def _oneofs(descriptor: Any) -> dict[str, set[int]]:
    """Returns the field numbers of each oneof, except those that stand for `optional` fields."""
    return {
        oneof.full_name: {field.number for field in oneof.fields}
        for oneof in descriptor.oneofs
        if len(oneof.fields) > 1 or not oneof.name.lstrip("X").startswith("_")
    }


@cache
def _reaches_oneof(root: Any) -> bool:
    pending = [root]
    seen: set[Any] = {None}
    while pending:
        descriptor = pending.pop()
        # The well-known types gain no members.
        if descriptor in seen or descriptor.full_name.startswith("google.protobuf."):
            continue
        if _oneofs(descriptor):
            return True
        seen.add(descriptor)
        pending.extend(field.message_type for field in descriptor.fields)
    return False
