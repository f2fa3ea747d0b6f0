"""Warns when a consumer without a group handles two messages of one ordering key at once.

Such a consumer has no leases, so the broker does not hold back the second message. Programs rely on
that concurrency, so the client does not hold it back either.
"""

from collections.abc import Sequence
from typing import Any

from .delivery import Message
from .report import warn_once

__all__ = ["RunningKeys"]


class RunningKeys:
    """The ordering keys of a subscription's running handlers."""

    def __init__(self) -> None:
        self._keys: set[str] = set()

    def begin(self, messages: Sequence[Message[Any]]) -> set[str]:
        """Adds the keys of a handler call, and returns them for `end`."""
        keys = {message.ordering_key for message in messages if message.ordering_key}
        if not keys.isdisjoint(self._keys):
            warn_once(
                "a consumer without a group ignores ordering keys; set its concurrency to 1 to "
                "keep the order",
                queue=messages[0].queue,
            )
        self._keys |= keys
        return keys

    def end(self, keys: set[str]) -> None:
        """Removes the keys of a handler call that has ended."""
        self._keys -= keys
