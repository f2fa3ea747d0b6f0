"""The blocking client's fast path: a single publisher borrows an idle session's socket.

The caller writes its PUBLISH and reads the reply itself, but handles only plain success. In any
other case the session takes the socket back and continues as if it had sent the frame. Refusals,
retries, reconnects and heartbeats thus stay in `session`.

A signal handler can interrupt a caller between any two instructions, and then raise, block or use
the client. Therefore a caller changes nothing that the event loop owns, a single instruction both
makes a system call and records its result, and the session never waits for a caller to finish.
"""

import os
import select
import threading
import weakref
from collections.abc import Iterator
from time import monotonic

from . import opcode
from .durations import Duration, seconds
from .errors import ClosedError, copy_to_raise
from .event_loop import call_soon, result_of
from .frame import HEADER_BYTES, encode_frame
from .gevent_support import is_patched
from .publish import Published, PublishOptions, decode_publish_ack, encode_item
from .publish_batch import Batch, PublishQueue, Receipt
from .publish_sent import SentPublish
lazy from .client import Client
lazy from .queue import Queue
lazy from .session import Session

__all__ = ["BorrowedSocket", "SocketLender"]


PAUSE_MAX = 0.05
"""Seconds without a reply after which a borrow ends. The socket is unread between publishes."""

STREAK = 4
"""Consecutive uncontended publishes needed for a borrow. Concurrent ones are faster batched."""

READ_BYTES = 4096


class SocketLender:
    """Decides when the socket is lent. It runs in the event loop."""

    def __init__(self) -> None:
        self._streak = 0
        self._published_at = 0.0

    def published(self, client: Client) -> None:
        """A publish has gone through the event loop. Hooks, TLS and greenlets need that loop, and
        Windows has no `poll`.
        """
        session, now = client._connection.session, monotonic()
        before, self._published_at = self._published_at, now
        if session is None or not session.is_idle or client._publisher.has_hooks:
            self._streak = 0
            return
        self._streak = self._streak + 1 if now - before < PAUSE_MAX else 1
        if (
            self._streak >= STREAK
            and hasattr(select, "poll")
            and not is_patched()
            and (socket := session.plain_socket()) is not None
        ):
            self._streak = 0
            try:
                borrowed = BorrowedSocket(client, session, socket)
            except OSError:
                return  # such as too many open files; the event loop publishes without a new one
            session.lend(borrowed)


class _Flight:
    """The state of one publish on the borrowed socket."""

    __slots__ = (
        "frame",
        "is_answered",
        "item",
        "number",
        "options",
        "queue",
        "read",
        "receipt",
        "size",
        "written",
    )

    def __init__(self, queue: PublishQueue, size: int, options: PublishOptions) -> None:
        self.queue = queue
        self.size = size
        self.options = options
        # The zero-based index of this publish within the borrow.
        self.number = 0
        self.item = self.frame = b""
        # What the system calls have returned.
        self.written: list[int] = []
        self.read: list[bytes] = []
        self.is_answered = False
        # The session has taken it over.
        self.receipt: Receipt | None = None


class BorrowedSocket:
    """Lasts from `Session.lend` until the session needs its socket again."""

    def __init__(self, client: Client, session: Session, socket: int) -> None:
        self._publisher = client._publisher
        self._connection = client._connection
        self._loop = client._loop
        self._session = session
        self._request_id = session.next_id()
        # Empty when the borrow is revoked. The lock is held during each system call on it, none of
        # which waits.
        self._socket = [socket]
        self._lock = threading.RLock()
        # The flight that has the socket, and the last one that had it.
        self._turn: dict[None, _Flight] = {}
        self._last: _Flight | None = None
        self.answered_at = monotonic()
        # A byte in this pipe wakes the caller whose answer the session reads instead.
        bell, self._bell = os.pipe()
        weakref.finalize(self, _close, bell, self._bell).atexit = False
        self._poll = select.poll()
        self._poll.register(socket, select.POLLIN)
        self._poll.register(bell, select.POLLIN)
        self._only_readable = [(socket, select.POLLIN)]
        self._timer = self._loop.call_later(PAUSE_MAX, self._expire)

    # Methods that run in the caller's thread.

    def publish[T](
        self, queue: Queue[T], message: T, timeout: Duration | None, options: PublishOptions
    ) -> Published | None:
        """As `Queue.publish`. None: nothing was sent, and the event loop has to publish it."""
        line = self._publisher.known_queue(queue.name, queue._fingerprint)
        if line is None or line.description(self._session.token):
            return None
        payload = queue._encode(message)
        limit, began = None if timeout is None else seconds(timeout), monotonic()
        flight = _Flight(line, len(payload), options)
        try:
            if self._turn.setdefault(None, flight) is flight and self._send(flight, payload):
                published = self._answer(
                    flight, PAUSE_MAX if limit is None else max(0.0, min(limit, PAUSE_MAX))
                )
                if published is not None:
                    self.answered_at = monotonic()
                    flight.is_answered = True
                    self._turn.clear()
                    return published
            self.revoke()
            return (
                self._wait(flight, None if limit is None else began + limit)
                if flight.written
                else None
            )
        except BaseException:
            self.revoke()
            call_soon(self._loop, self._give_up, flight)
            raise

    def revoke(self) -> None:
        """No caller uses the socket any more. Whoever waits for the event loop calls this first: a
        signal handler may have the lock.
        """
        with self._lock:
            self._socket.clear()

    def _send(self, flight: _Flight, payload: bytes) -> bool:
        """Writes the PUBLISH, and returns whether the whole frame was written."""
        flight.number = 0 if self._last is None else self._last.number + 1
        key = (
            self._session.work.retry_keys.ahead(flight.number)
            if self._publisher.needs_retry_key(flight.options)
            else None
        )
        flight.item = encode_item(payload, flight.options, key)
        # Unread input may mean that the broker has closed the connection.
        if len(flight.item) > self._connection.frame_room or self._poll.poll(0):
            return False
        flight.frame = encode_frame(
            opcode.PUBLISH, self._request_id, flight.queue.payload([flight.item])
        )
        self._last = flight
        self._call(map(os.write, self._socket, [flight.frame]), flight.written)
        return flight.written == [len(flight.frame)]

    def _answer(self, flight: _Flight, limit: float) -> Published | None:
        """Reads the reply. Returns None on timeout, or if the session must handle it."""
        if self._poll.poll(limit * 1000) != self._only_readable:
            return None
        self._call(map(os.read, self._socket, [READ_BYTES]), flight.read)
        data = b"".join(flight.read)
        payload = data[HEADER_BYTES + 4 :]
        if data != encode_frame(opcode.PUBLISH_ACK, self._request_id, payload):
            return None
        try:
            [result] = decode_publish_ack(payload)
        except ValueError, IndexError:
            return None
        if not isinstance(result, Published) or (
            result.contract_unknown and not flight.queue.is_warned
        ):
            return None
        return result

    def _call[T](self, call: Iterator[T], results: list[T]) -> None:
        """Makes the system call, unless the borrow is revoked. CPython runs no signal handler
        within `+=`.
        """
        try:
            with self._lock:
                results += call
        except OSError as error:
            # The session finds out what is wrong with the socket. An error without a number is a
            # signal handler's, such as TimeoutError.
            if error.errno is None:
                raise

    def _wait(self, flight: _Flight, deadline: float | None) -> Published:
        """Leaves the rest of a publish to the session."""
        try:
            return result_of(self._loop, lambda: self._outcome(flight, deadline))
        except ClosedError:
            # The client has closed meanwhile, but not before it had the result.
            result = None if flight.receipt is None else flight.receipt.result
            if result is None:
                raise
        if isinstance(result, Published):
            return result
        raise copy_to_raise(result)

    # All further methods run in the event loop.

    def recall(self) -> None:
        """As `revoke`, and wakes the caller. A signal handler that has the lock revokes the borrow
        itself.
        """
        while self._socket:
            if self._lock.acquire(timeout=0.01):
                self._socket.clear()
                self._lock.release()
        self._timer.cancel()
        os.write(self._bell, b"!")

    def hand_over(self) -> None:
        """After `recall`: tells the session which keys are used up, and what a caller has begun."""
        session, flight = self._session, self._last
        if flight is None:
            return
        keys = session.work.retry_keys
        is_over = flight.is_answered or not flight.written
        if self._connection.is_cluster:
            keys.skip(flight.number + 1 if is_over else flight.number)
        if is_over:
            return
        retry = keys.take().number if self._publisher.needs_retry_key(flight.options) else 0
        flight.receipt = self._publisher.adopt(
            flight.queue, flight.item, flight.size, flight.options, retry
        )
        sent = SentPublish(flight.queue, Batch([flight.receipt]))
        session.adopt(
            self._request_id, sent, flight.frame[flight.written[0] :], b"".join(flight.read)
        )

    def _take_back(self) -> None:
        if self._session.borrowed_socket is self:
            self._session.take_back()

    def _expire(self) -> None:
        left = self.answered_at + PAUSE_MAX - monotonic()
        if left > 0:
            self._timer = self._loop.call_later(left, self._expire)
        else:
            self._take_back()

    async def _outcome(self, flight: _Flight, deadline: float | None) -> Published:
        self._take_back()
        assert flight.receipt is not None, (
            "the session takes over what is written and has no answer"
        )
        if deadline is None or flight.receipt.result is not None:
            return await flight.receipt
        timer = self._loop.call_later(deadline - monotonic(), self._give_up, flight)
        try:
            return await flight.receipt
        finally:
            timer.cancel()

    def _give_up(self, flight: _Flight) -> None:
        self._take_back()
        if flight.receipt is not None:
            self._publisher._give_up(flight.receipt)


def _close(*descriptors: int) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
