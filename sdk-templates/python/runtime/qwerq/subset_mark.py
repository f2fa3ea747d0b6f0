"""Marks messages that a subset has stripped of fields, so that they are not published as whole.

A protobuf message takes no attributes or weak references. The mark is therefore an unknown field,
which also survives copying and nesting.
"""

from __future__ import annotations

from copy import deepcopy
from functools import cache
from typing import Any

from . import varint
from .reads import Parts

__all__ = ["INCOMPLETE", "hide_from_equality"]

INCOMPLETE = varint.write(19_999 << 3 | 2) + b"\x0d\xffqwerq-subset"
"""The encoded mark. No schema can declare its field number, and no string can contain its bytes."""


def hide_from_equality(descriptor: Any, parts: Parts) -> None:
    """Makes `==` ignore the mark, for each message class that `parts` can strip."""
    if (kind := getattr(descriptor, "_concrete_class", None)) is not None:
        _wrap_equality(kind)
    for number, below in parts.items():
        if below is not None:
            hide_from_equality(descriptor.fields_by_number[number].message_type, below)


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


def _unmarked(message: Any) -> Any:
    if INCOMPLETE in message.SerializePartialToString():
        message = deepcopy(message)
        message.DiscardUnknownFields()
    return message
