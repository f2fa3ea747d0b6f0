"""Manages a blocking client's background thread, event loop and asyncio client."""

import asyncio
import atexit
import os
import sys
from collections.abc import Awaitable, Callable, Iterable

from .borrowed_socket import BorrowedSocket, SocketLender
from .client import Client, ConnectOptions, connect
from .durations import Duration, seconds
from .errors import ClosedError, ConnectError
from .event_loop import call_soon, refuse_callers, release_callers, result_of
from .gevent_support import leave_hubs, new_event_loop, new_wakeup, start_thread
from .publish import Published, PublishOptions
from .queue import Queue

__all__ = ["Background", "Borrowed"]


# Maps each running background thread to its process ID.
_alive: dict[Background, int] = {}
# The processes that have registered a pool finalizer.
_finalized: set[int] = set()


class Background:
    """A blocking client's thread. It connects on the first call, and retries on later calls."""

    loop: asyncio.AbstractEventLoop
    _lender: SocketLender | None

    def __init__(self, address: str | Iterable[str], options: ConnectOptions) -> None:
        self.client: Client | None = None
        self._connect = connect(address, **options)
        self._connecting: asyncio.Task[None] | None = None
        self._ending: asyncio.Task[None] | None = None
        self._error: Exception | None = None
        self._lender = SocketLender()
        started = new_wakeup()
        start_thread(lambda: self._live(started.send))
        try:
            started.wait()
        finally:
            started.close()
        if self._error is not None:
            raise self._error
        _settle_when_pool_process_ends()

    @property
    def is_busy(self) -> bool:
        """The program has messages that it has not settled."""
        return self.client is not None and self.client._connection.work.running.count > 0

    def run[T](self, act: Callable[[Client], Awaitable[T]], timeout: Duration | None = None) -> T:
        """Runs something on the client, and waits for its result. `timeout` limits the wait for the
        first connection.
        """

        async def connect_first() -> T:
            return await act(await self._connected(timeout))

        return self._result_of(lambda: connect_first() if self.client is None else act(self.client))

    def publish[T](
        self,
        on: Callable[[Client], Queue[T]],
        message: T,
        timeout: Duration | None,
        options: PublishOptions,
    ) -> Published:
        """Publishes to the queue that `on` returns, from the calling thread if uncontended."""
        if self.client is not None and (borrowed := self._borrowed_socket) is not None:
            published = borrowed.publish(on(self.client), message, timeout, options)
            if published is not None:
                return published

        async def in_the_loop(client: Client) -> Published:
            published = await on(client).publish(message, timeout=timeout, **options)
            if self._lender is not None:
                self._lender.published(client)
            return published

        return self.run(in_the_loop, timeout)

    @property
    def _borrowed_socket(self) -> BorrowedSocket | None:
        session = None if self.client is None else self.client._connection.session
        return None if session is None else session.borrowed_socket

    def _result_of[T](self, act: Callable[[], Awaitable[T]]) -> T:
        if (borrowed := self._borrowed_socket) is not None:
            borrowed.revoke()
        return result_of(self.loop, act)

    def begin_close(self) -> None:
        """Starts closing the client and its thread. Safe in a signal handler."""
        if self.client is not None:
            self.client._begin_close()
        call_soon(self.loop, self._end, False)

    def wait_until_closed(self) -> None:
        """Waits for `begin_close` to finish. An error from `Client.close` is raised once."""
        try:
            self._result_of(self.loop.create_future)
        except ClosedError:
            pass  # the only way in which that wait ends
        error, self._error = self._error, None
        if error is not None:
            raise error

    def drop(self) -> None:
        """As `begin_close`, but only when the program has settled or dropped all its messages."""
        call_soon(self.loop, self._end, True)

    # All further methods run in the thread.

    def _live(self, started: Callable[[], None]) -> None:
        try:
            self.loop = loop = new_event_loop()
            _alive[self] = os.getpid()
        except Exception as error:  # such as too many open files
            self._error = error
            return
        finally:
            started()
        try:
            loop.run_forever()
            refuse_callers(loop)
            loop.run_until_complete(_cancel_others())
        finally:
            del _alive[self]
            loop.close()
            release_callers(loop)

    async def _connected(self, timeout: Duration | None) -> Client:
        """All callers share one attempt to connect."""
        if self._ending is not None:
            raise ClosedError()
        if self._connecting is None or self._connecting.done():
            self._connecting = asyncio.ensure_future(self._open())
            self._connecting.add_done_callback(lambda task: task.cancelled() or task.exception())
        connecting = self._connecting
        await asyncio.wait([connecting], timeout=None if timeout is None else seconds(timeout))
        if connecting.done():
            connecting.result()
        if self.client is None:
            raise ConnectError(["no connection within the timeout of the call"])
        return self.client

    async def _open(self) -> None:
        self.client = await self._connect

    def _end(self, is_dropped: bool) -> None:
        if self._ending is None:
            self._ending = asyncio.ensure_future(self._close(is_dropped))

    async def _close(self, is_dropped: bool) -> None:
        try:
            if self.client is not None:
                if is_dropped:
                    await self.client._connection.work.running.finished()
                await self.client.close()
        except Exception as error:
            self._error = error
        self.loop.stop()

    async def _settle_all(self) -> None:
        if self.client is None:
            return
        if self.client._connection.closed is None:
            await self.client._connection.settle_all()
        elif self._ending is not None:
            await self._ending


class Borrowed(Background):
    """Wraps a client in the application's own event loop. Its owner closes it."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.loop = client._loop
        # The application also uses this connection, so its socket is never lent.
        self._lender = None

    @property
    def is_busy(self) -> bool:
        """Closing never waits, because the client stays open."""
        return False

    def run[T](self, act: Callable[[Client], Awaitable[T]], timeout: Duration | None = None) -> T:
        """See `Background`."""
        if self.client is None or self.client.state == "closed":
            raise ClosedError()
        if not self.loop.is_running():
            raise RuntimeError("the client's event loop is not running")
        return super().run(act, timeout)

    def begin_close(self) -> None:
        """The client stays open."""

    def wait_until_closed(self) -> None:
        """The client stays open."""

    def drop(self) -> None:
        """The client stays open."""


async def _cancel_others() -> None:
    """Cancels calls that arrived during shutdown, which wakes their threads."""
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


@atexit.register
def _settle_at_exit() -> None:
    """Flushes pending acks before the daemon threads that send them are killed."""
    leave_hubs()
    for background, process in _alive.copy().items():
        if process == os.getpid():
            try:
                background._result_of(background._settle_all)
            except ClosedError:
                pass  # it has closed meanwhile


def _settle_when_pool_process_ends() -> None:
    """The children of `multiprocessing` and of Celery's fork of it end without `atexit`."""
    if os.getpid() not in _finalized:
        _finalized.add(os.getpid())
        for name in ("multiprocessing.util", "billiard.util"):
            if name in sys.modules:
                sys.modules[name].Finalize(None, _settle_at_exit, exitpriority=0)
