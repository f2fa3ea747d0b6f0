"""The defaults and limits of lanes, priorities, delay keys and unique keys."""

from .codec import utf8
from .errors import invalid

__all__ = [
    "DELAY_KEY_BYTES_MAX",
    "LANE_BYTES_MAX",
    "PRIORITY_DEFAULT",
    "PRIORITY_MAX",
    "UNIQUE_KEY_BYTES_MAX",
    "check_idempotency_key",
    "checked_priority",
    "checked_text",
]

PRIORITY_DEFAULT = 4
PRIORITY_MAX = 9
LANE_BYTES_MAX = 128
DELAY_KEY_BYTES_MAX = 256
UNIQUE_KEY_BYTES_MAX = 1024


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


def check_idempotency_key(key: object) -> None:
    """Refuses an empty key, which the broker would take for no key."""
    if key == "":
        raise invalid(
            "the idempotency key is empty, so it would not deduplicate; set a key, or pass None"
        )


def checked_text(text: str, what: str, bytes_max: int) -> bytes:
    """Encodes a lane or key as UTF-8 and checks its length."""
    encoded = utf8(text, what)
    if len(encoded) > bytes_max:
        raise invalid(f"{what} has {len(encoded)} bytes; use at most {bytes_max}")
    return encoded
