"""Backpressure for publishers: limits the number and size of unconfirmed messages."""

from asyncio import Future, get_running_loop
from collections import deque

from .errors import ClosedError, QwerqError, checked_count, copy_to_raise

__all__ = ["Window"]


class Window:
    """A first-in, first-out semaphore over unconfirmed messages and bytes."""

    def __init__(self, messages: int, size: int) -> None:
        self.messages_max = checked_count(messages, "publish_window")
        self.bytes_max = checked_count(size, "publish_window_bytes")
        self._messages = 0
        self._bytes = 0
        self._line: deque[tuple[int, int, Future[None]]] = deque()
        self._closed: QwerqError | None = None

    @property
    def is_empty(self) -> bool:
        """No publish waits for an answer."""
        return self._messages == 0

    def cost(self, size: int) -> int:
        """Returns a payload's cost in bytes, capped at the size of the window."""
        return size if size < self.bytes_max else self.bytes_max

    def try_take(self, messages: int, size: int) -> bool:
        """Acquires capacity if it is available and no other publisher is waiting."""
        if self._closed is not None:
            raise copy_to_raise(self._closed)
        if (
            self._line
            or self._messages + messages > self.messages_max
            or self._bytes + size > self.bytes_max
        ):
            return False
        self._messages += messages
        self._bytes += size
        return True

    async def take(self, messages: int, size: int) -> None:
        """Waits for capacity and acquires it. Acquires nothing if cancelled."""
        if self.try_take(messages, size):
            return
        ready: Future[None] = get_running_loop().create_future()
        taker = (messages, size, ready)
        self._line.append(taker)
        try:
            await ready
        except BaseException:
            if taker in self._line:
                self._line.remove(taker)
                self._admit()
            elif ready.done() and not ready.cancelled() and ready.exception() is None:
                # Its turn had come when it was cancelled.
                self.give(messages, size)
            raise

    def take_at_once(self, messages: int, size: int) -> None:
        """Accounts for messages already sent, even if the window is full or closed."""
        self._messages += messages
        self._bytes += size

    def give(self, messages: int, size: int) -> None:
        """Releases capacity."""
        self._messages -= messages
        self._bytes -= size
        if self._line:
            self._admit()

    def close(self, error: QwerqError | None = None) -> None:
        """From now on every taker gets the error."""
        self._closed = error or ClosedError()
        for _, _, ready in self._line:
            if not ready.done():
                ready.set_exception(copy_to_raise(self._closed))
        self._line.clear()

    def _admit(self) -> None:
        while self._line:
            messages, size, ready = self._line[0]
            if self._messages + messages > self.messages_max or self._bytes + size > self.bytes_max:
                return
            self._line.popleft()
            if not ready.done():
                self._messages += messages
                self._bytes += size
                ready.set_result(None)
