"""Reads protobuf's free-form JSON types as plain Python values."""

from typing import Any

__all__ = ["EXACT_MAX", "unwrap_json"]

# Every integer up to this magnitude is a double.
EXACT_MAX = 2**53


def unwrap_json(value: object) -> Any:
    """Converts a `Struct`, `ListValue` or `Value`, or a member of one, to plain JSON values.

    protobuf stores every number as a double. Whole numbers up to 2**53 become an `int`, so `1042`
    is read as `1042` instead of `1042.0`. An unset `Value` becomes None.

    Raises TypeError for any other type.
    """
    if isinstance(value, float):
        return int(value) if value.is_integer() and abs(value) <= EXACT_MAX else value
    if value is None or isinstance(value, (str, int)):
        return value

    # The runtime does not import protobuf, so it identifies the types by name.
    message: Any = value
    match getattr(getattr(value, "DESCRIPTOR", None), "full_name", None):
        case "google.protobuf.Struct":
            return {key: unwrap_json(member) for key, member in message.fields.items()}
        case "google.protobuf.ListValue":
            return [unwrap_json(member) for member in message.values]
        case "google.protobuf.Value":
            kind = message.WhichOneof("kind")
            return None if kind in (None, "null_value") else unwrap_json(getattr(message, kind))
        case _:
            raise TypeError(f"expected a Struct, ListValue or Value, not {type(value).__name__}")
