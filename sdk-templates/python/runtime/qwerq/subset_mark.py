"""Marks messages that a subset has stripped of fields, so that they are not published as whole.

A protobuf message takes no attributes or weak references. The mark is therefore an unknown field,
which also survives copying and nesting. The affected classes hide it from `==`, `SerializeToString`
and `ByteSize`, so that consumers which only read a subset do not notice it.
"""

from collections.abc import Callable
from functools import cache
from importlib import import_module
from types import MethodDescriptorType
from typing import Any

from . import varint
from .reads import Parts, end_of_field

__all__ = ["INCOMPLETE", "MARKED_SERIALIZERS", "hide_mark"]

INCOMPLETE = varint.write(19_999 << 3 | 2) + b"\x0d\xffqwerq-subset"
"""The encoded mark. No schema can declare its field number, and no string can contain its bytes."""

MARKED_SERIALIZERS: dict[type[Any], Callable[[Any], bytes]] = {}
"""The original `SerializeToString` of each class that hides the mark."""


def hide_mark(descriptor: Any, parts: Parts) -> None:
    """Hides the mark in each message class that `parts` can strip."""
    # The rest of the runtime works without protobuf.
    kind = import_module("google.protobuf.message_factory").GetMessageClass(descriptor)
    _wrap_equality(kind)
    _wrap_serialization(kind)
    for number, below in parts.items():
        if below is not None:
            hide_mark(descriptor.fields_by_number[number].message_type, below)


@cache
def _wrap_equality(kind: Any) -> None:
    compare = kind.__eq__

    def equal(left: Any, right: Any) -> Any:
        result = compare(left, right)
        if result is False and type(right) is kind:
            return compare(_unmarked(left), _unmarked(right))
        return result

    kind.__eq__ = equal
    kind.__ne__ = object.__ne__


@cache
def _wrap_serialization(kind: Any) -> None:
    original = kind.SerializeToString
    # The pure Python backend needs the real `ByteSize` to encode nested messages.
    if not isinstance(original, MethodDescriptorType):
        return

    def serialize(message: Any, **options: Any) -> bytes:
        return _strip(original(message, **options), kind.DESCRIPTOR)

    def size(message: Any) -> int:
        return len(serialize(message))

    MARKED_SERIALIZERS[kind] = original
    kind.SerializeToString = serialize
    kind.ByteSize = size


def _unmarked(message: Any) -> Any:
    payload = message.SerializePartialToString()
    if INCOMPLETE not in payload:
        return message
    return message.FromString(_strip(payload, message.DESCRIPTOR))


def _strip(payload: bytes, descriptor: Any) -> bytes:
    """Removes the marks from an encoded message, and keeps its other unknown fields."""
    if INCOMPLETE not in payload:
        return payload

    kept: list[bytes] = []
    end = 0
    while end < len(payload):
        begin = end
        tag, at = varint.read(payload, begin)
        end = end_of_field(payload, at, tag)
        field = descriptor.fields_by_number.get(tag >> 3)
        if field is not None and field.message_type is not None and tag & 7 == 2:
            _, at = varint.read(payload, at)
            inside = _strip(payload[at:end], field.message_type)
            kept.append(varint.write(tag) + varint.write(len(inside)) + inside)
        elif payload[begin:end] != INCOMPLETE:
            kept.append(payload[begin:end])
    return b"".join(kept)
