"""Tracks orphans: handler calls that have outlived their connection.

The broker may deliver their messages again, or later ones with the same ordering key. Those must
wait until the orphan returns, or has ignored its cancellation for too long.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from .delivery import Message

__all__ = ["Orphans"]


class Orphans:
    """The orphans of one client."""

    def __init__(self) -> None:
        self.keys: set[object] = set()
        self._wakers: set[Callable[[], None]] = set()

    def add(self, group: str, messages: Iterable[Message[Any]]) -> Callable[[], None]:
        """Tracks a call, and returns the function to call when its handler has returned."""
        keys = {_key(group, message) for message in messages if message.is_held}
        self.keys |= keys

        def returned() -> None:
            self.keys -= keys
            while self._wakers:
                self._wakers.pop()()

        return returned

    def advance(self, group: str, waiting: deque[Message[Any]], wake: Callable[[], None]) -> bool:
        """Moves the first message that may start to the front, and returns whether there is one.

        If a message has to wait, `wake` is called when the next orphan returns.
        """
        for index, message in enumerate(waiting):
            if not message.is_held or _key(group, message) not in self.keys:
                del waiting[index]
                waiting.appendleft(message)
                return True
            self._wakers.add(wake)
        return False


def _key(group: str, message: Message[Any]) -> object:
    """A redelivered message has the same ordering key, so that alone is enough if there is one."""
    return message.queue, group, message.ordering_key or (message.seq, message._id)
