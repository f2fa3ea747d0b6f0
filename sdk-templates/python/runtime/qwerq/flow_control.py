"""The features of HELLO: what needs them, and the error when a broker lacks one. It would ignore
the new fields.

Only the connection that writes a frame knows its broker, so `session` checks for a feature each
time that it sends.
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
"""The options of a publish that `flow-control` brings."""

SET_OPTIONS = frozenset(("max_delay", "unique_key", "parts", "part"))
"""Those that `0.1.1` brings."""

PRIORITY_DEFAULT = 4
PRIORITY_MAX = 9
LANE_BYTES_MAX = 128
DELAY_KEY_BYTES_MAX = 256
UNIQUE_KEY_BYTES_MAX = 1024


def needs_flow_control(options: Mapping[str, object]) -> bool:
    """Whether a broker that ignores the options would do something else. The default values mean
    the same to every broker.
    """
    return bool(options.get("lane") or options.get("delay_key")) or options.get("priority") not in (
        None,
        PRIORITY_DEFAULT,
    )


def needs_0_1_1(options: Mapping[str, object]) -> bool:
    """The same for the options that `0.1.1` brings."""
    return any(options.get(name) not in (None, "") for name in SET_OPTIONS)


def needs_0_1_2(options: Mapping[str, object]) -> bool:
    """The same for `0.1.2`."""
    parts = options.get("parts")
    return isinstance(parts, Parts) and parts.require_success


def checked_priority(priority: object) -> int:
    """Refuses what is no priority."""
    if (
        not isinstance(priority, int)
        or isinstance(priority, bool)
        or not 0 <= priority <= PRIORITY_MAX
    ):
        given = priority if isinstance(priority, (int, float)) else f"a {type(priority).__name__}"
        raise invalid(
            f"the priority is {given}; use a whole number from 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first"
        )
    return int(priority)


def checked_text(text: str, what: str, bytes_max: int) -> bytes:
    """A lane or a key as the wire has it."""
    encoded = utf8(text, what)
    if len(encoded) > bytes_max:
        raise invalid(f"{what} has {len(encoded)} bytes; use at most {bytes_max}")
    return encoded


def unsupported(what: str, maybe_stored: bool = False) -> RefusedError:
    """The broker lacks the feature, which `what` needs. With `maybe_stored` an earlier connection
    has sent the request to a newer broker.
    """
    text = f"the broker is too old for {what}; update the broker"
    if maybe_stored:
        return RefusedError(
            "unsupported",
            f"{text} (a connection that was lost may have stored the message)",
            details={"sent": "maybe"},
        )
    return RefusedError("unsupported", text)
