"""Converts between pydantic models and the messages that `contract infer` derives from them.

Both directions go through the model's JSON. A value that would not arrive as it was sent is an
error for the sender, who can still act on it.
"""

import base64
import json
import math
import struct
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from importlib import import_module
from typing import Any

from .plain_json import EXACT_MAX, unwrap_json
from .pydantic_schema import Schema, is_array, is_object

__all__ = ["from_pydantic", "to_pydantic"]


_PYDANTIC_MASK = "**********"
_VALUE = "google.protobuf.Value"
_FREE_FORM = ("google.protobuf.ListValue", "google.protobuf.Struct", _VALUE)


def from_pydantic[Message](model: object, message_type: type[Message]) -> Message:
    """Converts a pydantic 2 model to a generated message. `to_pydantic` reverses it.

    Raises ValueError, with the field's path, if the model does not fit the contract or a value
    would change. Examples are an integer beyond 2**53 in free-form JSON, where numbers are
    doubles, and a None that would be read as the field's default.
    """
    source: Any = model
    kind: Any = message_type
    name = type(model).__name__
    document = source.model_dump(mode="json", by_alias=True)
    original = source.model_dump(by_alias=True)
    text = json.dumps(document)
    if _PYDANTIC_MASK in text:
        document = _with_secrets(original, document, kind.DESCRIPTOR, is_masked=False)
        text = json.dumps(document)
    _check_serialized(original, document, name)
    _check_message(document, kind.DESCRIPTOR, Schema.of(type(model)), name)

    # protobuf wants infinity and NaN as strings.
    document = json.loads(text, parse_constant=str)
    json_format = _json_format()
    with suppress(json_format.Error):
        # The constructor of a strict message would need every field.
        message: Message = json_format.ParseDict(document, kind.FromString(b""))
        return message

    # protobuf's errors quote values, so the reason comes from a document without secrets.
    reason = "a masked field has a value that its type cannot hold"
    try:
        json_format.ParseDict(_without_secrets(document, kind.DESCRIPTOR), kind.FromString(b""))
    except json_format.Error as error:
        reason = str(error)
    raise ValueError(f"{name} does not fit {kind.DESCRIPTOR.full_name}: {reason}")


def to_pydantic[Model](message: object, model_type: type[Model]) -> Model:
    """Converts a generated message to a pydantic 2 model, which validates it.

    An absent field gets the model's default, or None if it has none and allows it.

    Raises pydantic's ValidationError if the model refuses the message. The error omits the input,
    which may contain secrets.
    """
    kind: Any = model_type
    document = _as_input(_read_message(message), Schema.of(model_type))
    core = import_module("pydantic_core")
    try:
        # A strict model accepts a date or a UUID as text only in JSON.
        model: Model = kind.model_validate_json(json.dumps(document))
        return model
    except core.ValidationError as error:
        title, details = error.title, error.errors()

    # Raised out here, so that the original error is not its context.
    without_inputs = [
        {
            "type": core.PydanticCustomError(detail["type"], detail["msg"], detail.get("ctx")),
            "loc": detail["loc"],
            "input": None,
        }
        for detail in details
    ]
    raise core.ValidationError.from_exception_data(title, without_inputs, "json", hide_input=True)


def _json_format() -> Any:
    # The rest of the runtime works without protobuf.
    return import_module("google.protobuf.json_format")


def _with_secrets(original: Any, serialized: Any, descriptor: Any, is_masked: bool) -> Any:
    """Restores the value of each SecretStr whose field the broker masks."""
    if is_array(original) and is_array(serialized):
        return [_with_secrets(*pair, descriptor, is_masked) for pair in zip(original, serialized)]
    if is_object(original) and is_object(serialized):
        result: dict[str, Any] = {}
        for value, (key, item) in zip(original.values(), serialized.items()):
            field = _field_for_key(descriptor, key)
            inner = field.message_type if field is not None else None
            result[key] = _with_secrets(value, item, inner, is_masked or _is_marked(field))
        return result

    if is_masked and hasattr(original, "get_secret_value") and serialized == _PYDANTIC_MASK:
        secret = original.get_secret_value()
        return secret if isinstance(secret, str) else serialized
    return serialized


def _without_secrets(document: Any, descriptor: Any) -> Any:
    """Returns a message's JSON without the fields that the broker masks."""
    if is_array(document):
        return [_without_secrets(item, descriptor) for item in document]
    if not is_object(document):
        return document

    result: dict[str, Any] = {}
    for key, value in document.items():
        field = _field_for_key(descriptor, key)
        if not _is_marked(field):
            result[key] = _without_secrets(value, None if field is None else field.message_type)
    return result


def _is_marked(field: Any) -> bool:
    return field is not None and bool(field.GetOptions().debug_redact)


def _field_for_key(descriptor: Any, key: str) -> Any:
    """Returns the field that holds the value of a JSON key, or None."""
    if descriptor is None or descriptor.full_name in _FREE_FORM:
        return None
    if descriptor.GetOptions().map_entry:
        return descriptor.fields_by_name["value"]
    return _fields_by_key(descriptor).get(key)


@lru_cache(maxsize=1024)
def _fields_by_key(descriptor: Any) -> Mapping[str, Any]:
    """Returns the fields of a message by their names and their JSON names."""
    return {key: field for field in descriptor.fields for key in (field.name, field.json_name)}


def _check_serialized(original: Any, serialized: Any, path: str) -> None:
    """Refuses the values that pydantic replaces when it serializes them."""
    if is_object(original) and is_object(serialized):
        for value, (key, result) in zip(original.values(), serialized.items()):
            _check_serialized(value, result, f"{path}.{key}")
    elif is_array(original) and is_array(serialized):
        for index, (value, result) in enumerate(zip(original, serialized)):
            _check_serialized(value, result, f"{path}[{index}]")
    elif isinstance(original, float) and serialized is None and not math.isfinite(original):
        raise ValueError(f"{path}: JSON has no {original}")
    elif hasattr(original, "get_secret_value") and serialized == _PYDANTIC_MASK:
        raise ValueError(
            f"{path}: pydantic masks a secret; mark a SecretStr with [debug_redact = true] in the "
            "contract, or give the field a serializer"
        )


def _check_message(document: Any, descriptor: Any, schema: Schema, path: str) -> None:
    """Refuses the values that protobuf would change. It reports other mismatches itself."""
    if descriptor.full_name in _FREE_FORM:
        _check_free_form(document, path)
        return
    if not is_object(document):
        return

    declared = schema.fields()
    by_key = _fields_by_key(descriptor)
    for key in declared.keys() - document.keys():
        # Only a typed dict can omit a key without a default.
        is_omitted = not declared[key].is_required and declared[key].schema.find("default") is None
        if is_omitted and key in by_key and not by_key[key].has_presence:
            raise ValueError(
                f"{path}.{key}: the omitted key would arrive as zero or empty; make the field "
                "optional, or a google.protobuf.ListValue or Struct"
            )

    for key, value in document.items():
        if (field := by_key.get(key)) is None:
            continue
        own = declared.get(key)
        if value is not None:
            _check_field(value, field, own.schema if own else Schema({}, {}, {}), f"{path}.{key}")
        elif not _keeps_none(field, own is None or own.is_none_if_absent()):
            raise ValueError(
                f"{path}.{key}: None would arrive as the field's default; let the model default "
                f"to None in an optional field, or make the field a {_VALUE}"
            )


def _keeps_none(field: Any, is_none_if_absent: bool) -> bool:
    if _is_repeated(field):
        # A contract with such a field has chosen to treat None as empty.
        return True
    is_value = field.message_type is not None and field.message_type.full_name == _VALUE
    return is_value or (field.has_presence and is_none_if_absent)


def _check_field(value: Any, field: Any, schema: Schema, path: str) -> None:
    if (entry_value := _map_value(field)) is not None and is_object(value):
        for key, item in value.items():
            _check_element(item, entry_value, schema.item(), f"{path}.{key}")
    elif _is_repeated(field) and is_array(value):
        for index, item in enumerate(value):
            _check_element(item, field, schema.item(), f"{path}[{index}]")
    else:
        _check_element(value, field, schema, path)


def _check_element(value: Any, field: Any, schema: Schema, path: str) -> None:
    if field.message_type is not None:
        _check_message(value, field.message_type, schema, path)
    elif field.type == field.TYPE_DOUBLE and isinstance(value, int):
        _check_free_form(value, path)
    elif field.type == field.TYPE_FLOAT and isinstance(value, (int, float)):
        _check_float(value, path)
    elif field.type == field.TYPE_BYTES and isinstance(value, str):
        _check_base64(value, path)


def _check_free_form(value: Any, path: str) -> None:
    if is_object(value):
        for key, member in value.items():
            _check_free_form(member, f"{path}.{key}")
    elif is_array(value):
        for index, item in enumerate(value):
            _check_free_form(item, f"{path}[{index}]")
    elif isinstance(value, int) and abs(value) > EXACT_MAX:
        raise ValueError(f"{path}: an integer beyond 2**53 loses digits here; send it as a str")
    elif isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"{path}: JSON has no {value}")


def _check_float(value: float, path: str) -> None:
    try:
        [rounded] = struct.unpack("<f", struct.pack("<f", value))
    except OverflowError, struct.error:
        raise ValueError(f"{path}: the number is too large for a float; use a double") from None
    if rounded != value and not math.isnan(value):
        raise ValueError(f"{path}: a float would round the number; use a double")


def _check_base64(text: str, path: str) -> None:
    """Refuses plain text for a bytes field, which protobuf would decode as far as it can."""
    digits = text.replace("-", "+").replace("_", "/").rstrip("=")
    try:
        is_exact = base64.b64encode(base64.b64decode(f"{digits}==")).decode().rstrip("=") == digits
    except ValueError:
        is_exact = False
    if not is_exact:
        raise ValueError(f"{path}: a bytes field needs base64; make the field a string")


def _read_message(message: Any) -> Any:
    """Returns a message as JSON with all of its fields that are not absent, and plain numbers."""
    descriptor = message.DESCRIPTOR
    if descriptor.full_name in _FREE_FORM:
        return unwrap_json(message)
    if descriptor.full_name.startswith("google.protobuf."):
        return _json_format().MessageToDict(message)

    document: dict[str, Any] = {}
    for field in descriptor.fields:
        value = getattr(message, field.name)
        if (entry_value := _map_value(field)) is not None:
            entries = {key: _read_element(value[key], entry_value) for key in value}
            document[field.json_name] = entries
        elif _is_repeated(field):
            document[field.json_name] = [_read_element(item, field) for item in value]
        elif not field.has_presence or message.HasField(field.name):
            document[field.json_name] = _read_element(value, field)
    return document


def _read_element(value: Any, field: Any) -> Any:
    if field.message_type is not None:
        return _read_message(value)
    if field.enum_type is not None and value in field.enum_type.values_by_number:
        return field.enum_type.values_by_number[value].name
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return value


def _as_input(value: Any, schema: Schema) -> Any:
    """Turns serialized JSON into the input of a model, with its aliases and required Nones."""
    schema = schema.choice(value)
    if is_array(value):
        return [_as_input(item, schema.item(index)) for index, item in enumerate(value)]
    if not is_object(value):
        return value
    if not (fields := schema.fields()):
        return {key: _as_input(member, schema.item()) for key, member in value.items()}

    known = {*fields, *schema.computed_keys()}
    result = {key: member for key, member in value.items() if key not in known}
    for key, field in fields.items():
        if key in value:
            _insert(result, field.input_path, _as_input(value[key], field.schema))
        elif field.is_required and field.is_none_if_absent():
            _insert(result, field.input_path, None)
    return result


def _insert(container: Any, path: Sequence[str | int], value: Any) -> None:
    """Stores a value at an alias's path, and creates the objects and lists on the way."""
    step, *rest = path
    if isinstance(step, int):
        length = step + 1 if step >= 0 else -step
        container.extend([None] * (length - len(container)))
    else:
        container.setdefault(step, None)

    if not rest:
        container[step] = value
        return
    if container[step] is None:
        container[step] = [] if isinstance(rest[0], int) else {}
    _insert(container[step], rest, value)


def _map_value(field: Any) -> Any:
    """Returns the descriptor of a map's values, or None if the field is no map."""
    entry = field.message_type
    if entry is None or not entry.GetOptions().map_entry:
        return None
    return entry.fields_by_name["value"]


def _is_repeated(field: Any) -> bool:
    # protobuf 7 has replaced `label` with `is_repeated`.
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == 3)
