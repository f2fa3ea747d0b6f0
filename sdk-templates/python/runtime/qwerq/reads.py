"""Strips fields that a consumer does not read from a payload before decoding.

A later contract version may have changed their types, which would make the whole message
undecodable.
"""

from collections.abc import Sequence
from typing import Any

from . import varint
from .codec import skip

__all__ = ["Parts", "cut", "end_of_field", "parts_of"]

type Parts = dict[int, Parts | None]
"""Maps each field number to its selected subfields, or to None for the whole field."""

_GROUP = 10  # FieldDescriptor.TYPE_GROUP


def parts_of(descriptor: Any, paths: Sequence[str]) -> Parts | None:
    """Resolves field paths. Returns None, meaning all fields, if any path is unknown."""
    read: Parts = {}
    for path in paths:
        if not _add(read, descriptor, path.split(".")):
            return None
    return read


def _add(read: Parts, descriptor: Any, steps: Sequence[str]) -> bool:
    is_found = False
    for field in descriptor.fields:
        names = {field.name, field.json_name}
        if field.containing_oneof is not None:
            names.add(field.containing_oneof.name)
        if steps[0] in names:
            is_found = True
            if not _add_field(read, field, steps[1:]):
                return False
    return is_found


def _add_field(read: Parts, field: Any, below: Sequence[str]) -> bool:
    number: int = field.number
    target: Any = field.message_type
    is_map = bool(target is not None and target.GetOptions().map_entry)
    if target is not None and is_map:
        target = target.fields_by_number[2].message_type
    if below and target is None:
        return False
    if number not in read:
        # An entry of a map has its key as field 1 and its value as field 2.
        read[number] = {1: None, 2: {}} if is_map else {}
    inside = read[number]
    # A group has no length before it, and is kept as it is.
    if not below or field.type == _GROUP or inside is None:
        read[number] = None
        return True
    if is_map:
        inside = inside[2]
    return inside is None or _add(inside, target, below)


def cut(payload: bytes, parts: Parts, mark: bytes = b"") -> bytes:
    """Returns the payload with only the selected fields.

    Appends `mark` to each message, nested or not, that loses a field.
    """
    kept: list[bytes] = []
    suffix = b""
    at = 0
    while at < len(payload):
        begin = at
        tag, at = varint.read(payload, at)
        number, kind = tag >> 3, tag & 7
        value = at
        at = end_of_field(payload, at, tag)
        if number not in parts:
            suffix = mark
            continue
        below = parts[number]
        if below is None or kind != 2:
            kept.append(payload[begin:at])
        else:
            size, value = varint.read(payload, value)
            inside = cut(payload[value : value + size], below, mark)
            kept.append(varint.write(tag) + varint.write(len(inside)) + inside)
    return b"".join(kept) + suffix


def end_of_field(payload: bytes, at: int, tag: int) -> int:
    """Returns the offset after the value or group that starts at `at`."""
    return _end_of_group(payload, at, tag >> 3) if tag & 7 == 3 else skip(payload, at, tag)


def _end_of_group(payload: bytes, at: int, number: int) -> int:
    while True:
        tag, at = varint.read(payload, at)
        if tag & 7 == 4:
            if tag >> 3 != number:
                raise ValueError("an end-group tag has no matching start-group tag")
            return at
        at = end_of_field(payload, at, tag)
