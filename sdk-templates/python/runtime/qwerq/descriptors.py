"""Describes a contract's types to the broker.

A broker that does not know the contract's fingerprint needs them to notice that this program would
misread a message, or that its own messages would be misread. It ignores them otherwise.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from .codec import encode
from .wire import Descriptors, FieldDescriptor, TypeDescriptor

__all__ = ["declare", "describe", "descriptors_of"]

_BYTES_MAX = 64 << 10
"""A broker ignores larger descriptors."""

_OPTIONAL, _REQUIRED, _REPEATED = 1, 2, 3

_declared: dict[bytes, Callable[[], bytes]] = {}


def declare(fingerprint: bytes, descriptors: Callable[[], bytes]) -> None:
    """Records how to get the descriptors of a contract, which are encoded on first use."""
    _declared[fingerprint] = descriptors


def descriptors_of(fingerprint: bytes) -> bytes:
    """Returns the descriptors of a declared contract, or else empty bytes."""
    descriptors = _declared.get(fingerprint)
    return b"" if descriptors is None else descriptors()


@lru_cache(maxsize=1024)
def describe(message: type[Any], reply: type[Any] | None, has_secrets: bool = False) -> bytes:
    """Returns the encoded descriptors of a message class and its reply or result class.

    They are empty if a class is not a protobuf message, or if they are too large.
    """
    roots = [getattr(kind, "DESCRIPTOR", None) for kind in (message, reply) if kind is not None]
    if not all(hasattr(root, "fields_by_number") for root in roots):
        return b""

    reached: list[Any] = roots
    messages: dict[str, TypeDescriptor] = {}
    enums: dict[str, TypeDescriptor] = {}
    reply_type = "" if reply is None else reached[1].full_name
    for descriptor in reached:
        if descriptor.full_name in messages:
            continue
        fields = [_field(field) for field in descriptor.fields]
        is_entry = descriptor.GetOptions().map_entry
        messages[descriptor.full_name] = TypeDescriptor(descriptor.full_name, fields, is_entry)
        for field in descriptor.fields:
            if field.message_type is not None:
                reached.append(field.message_type)
            elif field.enum_type is not None and field.enum_type.full_name not in enums:
                enums[field.enum_type.full_name] = _enum(field.enum_type)

    described = Descriptors(list(messages.values()), list(enums.values()), reply_type, has_secrets)
    encoded = encode(described)
    return encoded if len(encoded) <= _BYTES_MAX else b""


def _enum(descriptor: Any) -> TypeDescriptor:
    values = [FieldDescriptor(value.name, value.number % 2**32) for value in descriptor.values]
    return TypeDescriptor(descriptor.full_name, values)


def _field(field: Any) -> FieldDescriptor:
    target = field.message_type or field.enum_type
    oneof = field.containing_oneof
    is_synthetic = oneof is not None and len(oneof.fields) == 1 and oneof.name.startswith("_")
    return FieldDescriptor(
        name=field.name,
        number=field.number,
        kind=field.type,
        label=_label(field),
        type_name="" if target is None else target.full_name,
        oneof_name="" if oneof is None or is_synthetic else oneof.name,
        default_value=_default(field) if field.has_default_value else None,
    )


def _label(field: Any) -> int:
    # protobuf 7 has replaced `label` with these two.
    if not hasattr(field, "is_required"):
        return int(field.label)
    if field.is_repeated:
        return _REPEATED
    return _REQUIRED if field.is_required else _OPTIONAL


def _default(field: Any) -> str:
    """Formats a default value as a descriptor has it."""
    value = field.default_value
    if field.enum_type is not None:
        return str(field.enum_type.values_by_number[value].name)
    if isinstance(value, bytes):
        return "".join(f"\\{byte:03o}" for byte in value)
    return str(value).lower() if isinstance(value, bool) else str(value)
