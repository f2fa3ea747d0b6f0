"""Builds outbox rows. Validates early, because the broker sees them only after the commit."""

import base64
from collections.abc import Mapping
from typing import Any

from .codec import utf8
from .durations import epoch_milliseconds, milliseconds
from .errors import RefusedError, invalid
from .flow_control import checked_text
from .message_id import MessageId
from .publish import PublishOptions, encode_item
from .publisher import KEY_BYTES_MAX

__all__ = ["headers_fit", "row_of"]

_HEADERS_MAX = 64
_HEADER_BYTES_MAX = 32 << 10
_MESSAGE_BYTES_MAX = (16 << 20) - (64 << 10)

# These mark a redriven copy. They are dropped, so that a handler can forward all headers.
_REDRIVE_MARKS = ("qwerq-redrive-group", "qwerq-redrive-offset")


def row_of(
    queue: str, fingerprint: bytes, id: MessageId, payload: bytes, options: PublishOptions
) -> dict[str, object]:
    """One element of the statement's parameter."""
    if len(payload) > _MESSAGE_BYTES_MAX:
        text = (
            f"the message has {len(payload)} bytes, and no queue takes more than "
            f"{_MESSAGE_BYTES_MAX}; publish a reference to the data"
        )
        raise RefusedError("message-too-large", text)
    # Apply the same validation as a direct publish.
    encode_item(b"", options, None)
    row: dict[str, object] = {
        "queue": queue,
        "id": id.hex(),
        "payload": base64.b64encode(payload).decode(),
        "options": _options(options),
    }
    if fingerprint:
        row["contract"] = fingerprint.hex()
    return row


def _options(options: Mapping[str, Any]) -> dict[str, object]:
    stored: dict[str, object] = {}
    for name, value in options.items():
        if value is None or value == "" or name == "id":
            continue
        if name == "headers":
            stored[name] = _headers(value)
        elif name in ("ordering_key", "idempotency_key", "lane", "delay_key", "unique_key"):
            what = f"the {name.replace('_', ' ')}"
            checked_text(value, what, KEY_BYTES_MAX)
            stored[name] = _without_nul(value, what)
        elif name in ("delay", "max_delay", "ttl"):
            stored[f"{name}_ms"] = milliseconds(value)
        elif name == "deliver_at":
            stored["deliver_at_ms"] = epoch_milliseconds(value)
        elif name == "priority":
            stored[name] = int(value)
        else:
            raise invalid(f"an outbox does not take the option {name}; leave it out")
    if "delay_ms" in stored and "deliver_at_ms" in stored:
        raise invalid("the message has a delay and a deliver_at; give one of them")
    if "max_delay_ms" in stored and "delay_key" not in stored:
        raise invalid(
            "max_delay only applies to messages that can be replaced; give a delay_key too"
        )
    if "unique_key" in stored and stored.get("delay_key"):
        raise invalid("the message has a unique_key and a delay_key; give one of them")
    return stored


def headers_fit(headers: Mapping[str, str]) -> bool:
    """Returns whether the headers are within the broker's limits on their count and size."""
    return len(headers) <= _HEADERS_MAX and _header_bytes(headers) <= _HEADER_BYTES_MAX


def _header_bytes(headers: Mapping[str, str]) -> int:
    return sum(
        len(utf8(name, "the name of a header")) + len(utf8(value, f"the header `{name}`"))
        for name, value in headers.items()
    )


def _headers(headers: Mapping[str, str]) -> dict[str, str]:
    headers = {name: value for name, value in headers.items() if name not in _REDRIVE_MARKS}
    if len(headers) > _HEADERS_MAX:
        raise RefusedError(
            "invalid-header", f"the message has {len(headers)} headers; use at most {_HEADERS_MAX}"
        )
    if any(not name or name.startswith("qwerq-") for name in headers):
        raise RefusedError(
            "invalid-header",
            "the name of a header is empty or starts with `qwerq-`, which is the broker's "
            "reserved prefix; choose another one",
        )
    size = _header_bytes(headers)
    if size > _HEADER_BYTES_MAX:
        raise RefusedError(
            "invalid-header", f"the headers have {size} bytes; use at most {_HEADER_BYTES_MAX}"
        )
    return {
        _without_nul(name, "the name of a header"): _without_nul(value, "the value of a header")
        for name, value in headers.items()
    }


def _without_nul(text: str, what: str) -> str:
    """Rejects NUL characters, which would abort the PostgreSQL transaction."""
    if "\0" in text:
        raise invalid(f"{what} has the character U+0000, which PostgreSQL cannot store; remove it")
    return text
