"""Checks the constructor arguments of generated messages, and assignments of times and JSON.

protobuf changes some values silently, and most of its errors do not name the field. The original
value is gone by the time a message is published, so the constructor has to check it.
"""

import math
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from decimal import Decimal
from functools import partial, wraps
from typing import Any
from uuid import UUID

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

# Returns the value to pass to protobuf, or raises TypeError or ValueError.
_Convert = Callable[[Any], Any]

# The smallest magnitude that rounds to infinity as a 32-bit float.
_FLOAT_OVERFLOW = 2.0**128 - 2.0**103

# Every integer up to this magnitude is a double.
_EXACT_MAX = 2**53

# The message types for which protobuf converts an assigned value, and may change it.
_ASSIGNABLE = ("google.protobuf.ListValue", "google.protobuf.Struct", "google.protobuf.Timestamp")

# The errors with which protobuf refuses a value.
_REFUSALS = (AttributeError, OverflowError, TypeError, ValueError)


def check_constructors(file: Any, module: str) -> None:
    """Adds the checks to a file's message classes, unless another module has defined them."""
    pending = list(file.message_types_by_name.values())
    while pending:
        descriptor = pending.pop()
        kind = GetMessageClass(descriptor)
        if kind.__module__ == module and not descriptor.GetOptions().map_entry:
            _wrap_constructor(kind, descriptor)
            _wrap_assignment(kind, descriptor)
            pending.extend(descriptor.nested_types)


def _wrap_constructor(kind: Any, descriptor: Any) -> None:
    construct = kind.__init__
    converters = {field.name: found for field in descriptor.fields if (found := _converter(field))}
    oneofs = [
        [field.name for field in oneof.fields]
        for oneof in descriptor.oneofs
        if len(oneof.fields) > 1
    ]

    @wraps(construct)
    def checked(self: Any, /, **values: Any) -> None:
        for members in oneofs:
            given = [name for name in members if values.get(name) is not None]
            if len(given) > 1:
                names = " and ".join(given)
                raise ValueError(f"{descriptor.name}: {names} are in one oneof; set only one")
        for name in converters:
            if (value := values.get(name)) is not None:
                try:
                    values[name] = converters[name](value)
                except _REFUSALS as error:
                    raise _located(f"{descriptor.name}.{name}", error) from None

        try:
            construct(self, **values)
        except _REFUSALS:
            # UUIDs are converted only after a refusal, so that strings need no check.
            values = {name: _with_uuids_as_text(value) for name, value in values.items()}
            # Find any other cause by trying each field on its own.
            for name, value in values.items():
                try:
                    construct(kind(), **{name: value})
                except _REFUSALS as error:
                    reason = _without_secret(descriptor.fields_by_name.get(name), error)
                    raise _located(f"{descriptor.name}.{name}", reason) from None
            kind.Clear(self)
            construct(self, **values)

    kind.__init__ = checked


def _wrap_assignment(kind: Any, descriptor: Any) -> None:
    fields = {
        field.name: field
        for field in descriptor.fields
        if field.message_type is not None and field.message_type.full_name in _ASSIGNABLE
    }
    if not fields:
        return
    assign = kind.__setattr__

    def checked(self: Any, name: str, value: Any) -> None:
        if name in fields:
            try:
                _message(fields[name], value)
            except ValueError as error:
                raise _located(f"{descriptor.name}.{name}", error) from None
        assign(self, name, value)

    kind.__setattr__ = checked


def _with_uuids_as_text(value: Any) -> Any:
    if isinstance(value, list):
        return [_with_uuids_as_text(item) for item in value]
    if isinstance(value, Mapping) and not isinstance(value, Message):
        return {_with_uuids_as_text(key): _with_uuids_as_text(value[key]) for key in value}
    return str(value) if isinstance(value, UUID) else value


def _without_secret(field: Any, error: Exception) -> Exception:
    """Replaces protobuf's error about a masked field, because it may quote the value."""
    if field is None or not field.GetOptions().debug_redact:
        return error
    text = "the value does not fit this masked field"
    return (ValueError if isinstance(error, ValueError) else TypeError)(text)


def _located(step: str, error: Exception) -> Exception:
    """Returns the error with one more step in front of its field path."""
    text = f"{step}{error}" if str(error).startswith("[") else f"{step}: {error}"
    return TypeError(text) if isinstance(error, (AttributeError, TypeError)) else ValueError(text)


def _converter(field: Any) -> _Convert | None:
    """Returns a field's converter, or None if protobuf's own checks are enough."""
    target = field.message_type
    if target is not None and target.GetOptions().map_entry:
        convert = _element_converter(target.fields_by_name["value"])
        return None if convert is None else partial(_map, convert)

    convert = _element_converter(field)
    # protobuf 7 has replaced `label` with `is_repeated`.
    is_repeated = field.is_repeated if hasattr(field, "is_repeated") else field.label == 3
    return partial(_list, convert) if is_repeated else convert


def _element_converter(field: Any) -> _Convert | None:
    if field.message_type is not None:
        return partial(_message, field)
    return _float if field.type == FieldDescriptor.TYPE_FLOAT else None


def _list(convert: _Convert | None, values: Any) -> Any:
    if isinstance(values, str) and len(values) > 1:
        raise TypeError("expected a list, not a str, which would be split into characters")
    if convert is None:
        # The constructor may need a second attempt, for which an iterator would be exhausted.
        return values if isinstance(values, list) else list(values)

    converted: list[Any] = []
    for value in values:
        try:
            converted.append(convert(value))
        except _REFUSALS as error:
            raise _located(f"[{len(converted)}]", error) from None
    return converted


def _map(convert: _Convert, values: Any) -> dict[Any, Any]:
    if not hasattr(values, "keys") and values:
        raise TypeError("expected a mapping")

    converted: dict[Any, Any] = {}
    for key in values:
        try:
            converted[key] = convert(values[key])
        except _REFUSALS as error:
            raise _located(f"[{key!r}]", error) from None
    return converted


def _float(value: Any) -> Any:
    if isinstance(value, (float, int)) and _FLOAT_OVERFLOW <= abs(value) < math.inf:
        raise ValueError("the number is too large for a 32-bit float")
    return value


def _message(field: Any, value: Any) -> Any:
    """Converts a native value. protobuf itself does so only for some types and positions."""
    if isinstance(value, Message):
        return value

    kind: Any = GetMessageClass(field.message_type)
    name = field.message_type.full_name
    message = kind()
    if name == "google.protobuf.Timestamp" and isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(
                "the datetime has no time zone; use .replace(tzinfo=timezone.utc) if it is in UTC, "
                "or .astimezone() if it is local time"
            )
        message.FromDatetime(value)
    elif name == "google.protobuf.Duration" and isinstance(value, timedelta):
        message.FromTimedelta(value)
    elif _spells_out_fields(field.message_type, value):
        return kind(**value)
    elif name == "google.protobuf.Struct" and isinstance(value, Mapping):
        message.update(_json(value))
    elif name == "google.protobuf.ListValue":
        message.extend(_list(_json, value))
    elif name == "google.protobuf.Value":
        message.list_value.append(_json(value))
        return message.list_value.values[0]
    else:
        return value
    return message


def _spells_out_fields(descriptor: Any, value: Any) -> bool:
    """Whether `value` is a dict of the message's own fields, rather than JSON."""
    if not isinstance(value, dict):
        return False
    if descriptor.full_name == "google.protobuf.Value":
        return len(value) == 1 and next(iter(value)) in descriptor.fields_by_name
    if descriptor.full_name == "google.protobuf.Struct":
        fields = value.get("fields") if len(value) == 1 else None
        return isinstance(fields, Mapping) and any(
            isinstance(one, Message) and one.DESCRIPTOR.name == "Value" for one in fields.values()
        )
    return True


def _json(value: Any) -> Any:
    if value is None or isinstance(value, (str, float, Message)):
        return value
    if isinstance(value, int):
        # A JSON consumer reads the double's shortest text, which can differ even if it is exact.
        if abs(value) > _EXACT_MAX and not float(value) == value == Decimal(repr(float(value))):
            raise ValueError("the integer would lose digits as a JSON number; send it as a str")
        return value
    if isinstance(value, Mapping):
        return _map(_json, value)
    if isinstance(value, (list, tuple)):
        return _list(_json, value)
    raise ValueError(f"a {type(value).__name__} is not a JSON value")
