"""Determines which protocol features a request needs.

An older broker would silently ignore the new fields. The broker can change on reconnect, so
`session` checks on every send.
"""

from __future__ import annotations

from collections.abc import Mapping

from .codec import utf8
from .errors import RefusedError, invalid
from .parts import Parts

__all__ = [
    "DELAY_KEY_BYTES_MAX",
    "FLOW_CONTROL",
    "FLOW_OPTIONS",
    "LANE_BYTES_MAX",
    "PRIORITY_DEFAULT",
    "PRIORITY_MAX",
    "SET_OPTIONS",
    "UNIQUE_KEY_BYTES_MAX",
    "checked_priority",
    "checked_text",
    "needs_0_1_1",
    "needs_0_1_2",
    "needs_flow_control",
    "unsupported",
]

FLOW_CONTROL = "flow-control"

FLOW_OPTIONS = frozenset(("lane", "priority", "delay_key"))
"""The publish options that require the `flow-control` feature."""

SET_OPTIONS = frozenset(("max_delay", "unique_key", "parts", "part"))
"""The publish options that require the `0.1.1` feature."""

PRIORITY_DEFAULT = 4
PRIORITY_MAX = 9
LANE_BYTES_MAX = 128
DELAY_KEY_BYTES_MAX = 256
UNIQUE_KEY_BYTES_MAX = 1024


def needs_flow_control(options: Mapping[str, object]) -> bool:
    """Whether any `flow-control` option has a non-default value."""
    return bool(options.get("lane") or options.get("delay_key")) or options.get("priority") not in (
        None,
        PRIORITY_DEFAULT,
    )


def needs_0_1_1(options: Mapping[str, object]) -> bool:
    """Whether the options require the `0.1.1` feature."""
    return any(options.get(name) not in (None, "") for name in SET_OPTIONS)


def needs_0_1_2(options: Mapping[str, object]) -> bool:
    """Whether the options require the `0.1.2` feature."""
    parts = options.get("parts")
    return isinstance(parts, Parts) and parts.require_success


def checked_priority(priority: object) -> int:
    """Raises `RefusedError` unless `priority` is an integer from 0 to 9."""
    if (
        not isinstance(priority, int)
        or isinstance(priority, bool)
        or not 0 <= priority <= PRIORITY_MAX
    ):
        given = priority if isinstance(priority, (int, float)) else f"a {type(priority).__name__}"
        raise invalid(
            f"the priority is {given}; use a whole number from 0 to {PRIORITY_MAX}, where "
            f"{PRIORITY_MAX} goes first"
        )
    return int(priority)


def checked_text(text: str, what: str, bytes_max: int) -> bytes:
    """Encodes a lane or key as UTF-8 and checks its length."""
    encoded = utf8(text, what)
    if len(encoded) > bytes_max:
        raise invalid(f"{what} has {len(encoded)} bytes; use at most {bytes_max}")
    return encoded


def unsupported(what: str, maybe_stored: bool = False) -> RefusedError:
    """Returns the error for a broker that is too old for `what`.

    `maybe_stored` means that the request was already sent to a newer broker on an earlier
    connection.
    """
    text = f"the broker is too old for {what}; update the broker"
    if maybe_stored:
        return RefusedError(
            "unsupported",
            f"{text} (a connection that was lost may have stored the message)",
            details={"sent": "maybe"},
        )
    return RefusedError("unsupported", text)
