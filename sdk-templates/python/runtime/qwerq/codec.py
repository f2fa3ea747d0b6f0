"""A protobuf codec for the protocol messages in `wire`.

Unknown fields are skipped, so either side may be newer. Application payloads are not decoded here.
"""

from dataclasses import fields
from typing import Any, NamedTuple, get_args, get_origin, get_type_hints

from . import varint
from .errors import invalid
from .wire import Header

__all__ = ["decode", "encode", "skip", "utf8"]


class _Field(NamedTuple):
    name: str
    kind: type[Any]
    """The element type: int, bool, str, bytes or a class from `wire`."""
    container: type[Any] | None
    """`list` for a repeated field, or `dict` for a map."""
    is_optional: bool
    """Whether the field has explicit presence."""


_PLANS: dict[type[Any], dict[int, _Field]] = {}


def _plan(message: type[Any]) -> dict[int, _Field]:
    """The fields of a class by their numbers."""
    plan = _PLANS.get(message)
    if plan is None:
        hints = get_type_hints(message)
        plan = {}
        number = 0
        for part in fields(message):
            number = part.metadata.get("number", number + 1)
            plan[number] = _field(part.name, hints[part.name])
        _PLANS[message] = plan
    return plan


def _field(name: str, hint: Any) -> _Field:
    origin = get_origin(hint)
    if origin in (list, dict):
        return _Field(name, get_args(hint)[-1], origin, False)
    if origin is not None:
        assert type(None) in get_args(hint)
        return _Field(name, get_args(hint)[0], None, True)
    return _Field(name, hint, None, False)


def utf8(text: str, what: str) -> bytes:
    """Encodes text as UTF-8, or raises `RefusedError` that names `what`."""
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        raise invalid(
            f"{what} is not valid Unicode: {error.reason} at character {error.start}"
        ) from error
    except AttributeError:
        raise invalid(f"{what} is a {type(text).__name__}; it must be text (str)") from None


def encode(message: Any) -> bytes:
    """Encodes a message in field number order.

    Raises `RefusedError` for a value of the wrong type. Sending it would make the broker close the
    connection, failing unrelated requests.
    """
    out: list[bytes] = []
    kind: type[Any] = message.__class__
    for number, field in _plan(kind).items():
        value = getattr(message, field.name)
        if field.container is dict:
            for key, text in value.items():
                entry = _write(1, str, key, field.name) + _write(2, field.kind, text, field.name)
                out.append(varint.write(number << 3 | 2) + varint.write(len(entry)) + entry)
        elif field.container is list:
            out.extend(_write(number, field.kind, element, field.name) for element in value)
        elif value is not None and (field.is_optional or value):
            out.append(_write(number, field.kind, value, field.name))
    return b"".join(out)


def _write(number: int, kind: type[Any], value: Any, name: str) -> bytes:
    if kind in (int, bool):
        if not isinstance(value, int) or not 0 <= value < 1 << 64:
            raise invalid(f"{name} cannot be {value!r}")
        return varint.write(number << 3) + varint.write(value)
    if kind not in (bytes, str):
        value = encode(value)
    data = value if isinstance(value, bytes) else utf8(value, name)
    return b"".join((varint.write(number << 3 | 2), varint.write(len(data)), data))


def decode[T](message: type[T], data: bytes) -> T:
    """Decodes a message. Raises `ValueError` or `IndexError` if the data is malformed."""
    result = message()
    plan = _plan(message)
    at = 0
    while at < len(data):
        tag, at = varint.read(data, at)
        field = plan.get(tag >> 3)
        if field is None:
            at = skip(data, at, tag)
            continue
        value: Any
        if tag & 7 == 0:
            value, at = varint.read(data, at)
            if field.kind not in (int, bool):
                raise ValueError(f"a number where {field.name} is expected")
            value = field.kind(value)
        elif tag & 7 == 2:
            size, at = varint.read(data, at)
            if at + size > len(data):
                raise ValueError(f"{field.name} extends past the end of its message")
            value = _read(field, data[at : at + size])
            at += size
        else:
            raise ValueError(f"{field.name} has wire type {tag & 7}")
        if field.container is list:
            getattr(result, field.name).append(value)
        elif field.container is dict:
            getattr(result, field.name).update([value])
        else:
            setattr(result, field.name, value)
    return result


def _read(field: _Field, data: bytes) -> Any:
    if field.container is dict:
        # An entry of a map has its key as field 1 and its value as field 2, and so has a header.
        entry = decode(Header, data)
        return entry.name, entry.value
    if field.kind is bytes:
        return data
    if field.kind is str:
        return data.decode()
    if field.kind in (int, bool):
        raise ValueError(f"bytes where {field.name} is expected")
    return decode(field.kind, data)


def skip(data: bytes, at: int, tag: int) -> int:
    """Skips an unknown field and returns the offset after it."""
    kind = tag & 7
    if kind == 0:
        _, end = varint.read(data, at)
    elif kind == 1:
        end = at + 8
    elif kind == 2:
        size, end = varint.read(data, at)
        end += size
    elif kind == 5:
        end = at + 4
    else:
        raise ValueError(f"a field with wire type {kind}")
    if end > len(data):
        raise ValueError("a field extends past the end of its message")
    return end
