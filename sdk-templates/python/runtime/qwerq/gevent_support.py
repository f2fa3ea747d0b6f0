"""Real threads and waits in a program that gevent may have patched.

There `threading` makes greenlets. An event loop in a greenlet counts as running in all other
greenlets, and Django then refuses its database to them. So the event loop gets a thread of the
operating system, and a greenlet that waits for it lets the others run.

That thread waits in a hub of its own, which is a greenlet. It must leave the hub before the
interpreter shuts down: CPython then ends any thread that wakes up with `pthread_exit`, and
unwinding the stack of a greenlet crashes the process. See `leave_hubs`.
"""

import asyncio
import os
import select
import selectors
import socket
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

__all__ = ["Wakeup", "is_patched", "leave_hubs", "new_event_loop", "new_wakeup", "start_thread"]

# The id of the process that has called `leave_hubs`.
_exiting: int | None = None
# One process id for each thread that is destroying its hub. A forked child inherits entries, but
# not their threads.
_destroying: list[int] = []


def _gevent() -> Any:
    """The module, if it has patched the program."""
    monkey = sys.modules.get("gevent.monkey")
    return (
        sys.modules["gevent"] if monkey is not None and monkey.is_module_patched("socket") else None
    )


def is_patched() -> bool:
    """Whether callers may be greenlets."""
    return _gevent() is not None


def start_thread(act: Callable[[], None]) -> None:
    """Starts a thread of the operating system. The program does not wait for it when it ends."""
    gevent = _gevent()
    if gevent is None:
        threading.Thread(target=act, name="qwerq", daemon=True).start()
        return

    def act_and_clean_up() -> None:
        try:
            act()
        finally:
            _destroy_hub(gevent)

    gevent.monkey.get_original("_thread", "start_new_thread")(act_and_clean_up, ())


def _destroy_hub(gevent: Any) -> None:
    """Frees the hub of this thread. That switches to the hub, so an exiting process skips it."""
    _destroying.append(os.getpid())
    try:
        if _exiting != os.getpid():
            gevent.get_hub().destroy(destroy_loop=True)
    finally:
        _destroying.remove(os.getpid())


def leave_hubs() -> None:
    """Prepares for exit: waits for threads that are destroying their hubs. Each event loop leaves
    its hub the next time it wakes up.
    """
    global _exiting
    _exiting = os.getpid()
    while _exiting in _destroying:
        time.sleep(0.001)


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Creates the event loop for a thread of `start_thread`."""
    return _GeventLoop() if is_patched() and sys.platform != "win32" else asyncio.new_event_loop()


class _GeventLoop(asyncio.SelectorEventLoop):
    """Waits in the hub until `leave_hubs`, and in the operating system afterwards, so that later
    exit handlers can still use the client.
    """

    def __init__(self) -> None:
        selector: Any = selectors.DefaultSelector()
        select_in_hub = selector.select

        def wait(timeout: float | None) -> Any:
            return _poll(selector, timeout) if _exiting == os.getpid() else select_in_hub(timeout)

        selector.select = wait
        super().__init__(selector)

    async def getaddrinfo(self, *arguments: Any, **named: Any) -> Any:
        if _exiting == os.getpid():
            # Other greenlets run only while the loop waits in the hub.
            return socket.getaddrinfo(*arguments, **named)
        return await super().getaddrinfo(*arguments, **named)

    def run_in_executor[*Ts, T](
        self, executor: Any, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """Replaces the default executor, whose threads would be greenlets of the loop's thread.

        asyncio takes such a greenlet for the loop itself, and does not wake the loop for its
        result. At exit, the main thread would also fail to join it.
        """
        if executor is not None:
            return super().run_in_executor(executor, func, *args)
        future: asyncio.Future[T] = self.create_future()

        def finish(resolve: Callable[[Any], None], outcome: object) -> None:
            if not future.cancelled():
                resolve(outcome)

        def work() -> None:
            try:
                finish_call = partial(finish, future.set_result, func(*args))
            except Exception as error:
                finish_call = partial(finish, future.set_exception, error)
            if not self.is_closed():
                self.call_soon_threadsafe(finish_call)

        _gevent().spawn(work)
        return future


def _poll(
    selector: selectors.BaseSelector, timeout: float | None
) -> list[tuple[selectors.SelectorKey, int]]:
    """Like `selector.select`, but without gevent. A ready socket is reported with all its events,
    which non-blocking I/O tolerates.
    """
    keys = selector.get_map()
    poll = _gevent().monkey.get_original("select", "poll")()
    for key in keys.values():
        reads = select.POLLIN if key.events & selectors.EVENT_READ else 0
        writes = select.POLLOUT if key.events & selectors.EVENT_WRITE else 0
        poll.register(key.fd, reads | writes)

    ready = poll.poll(None if timeout is None else timeout * 1000)
    return [(keys[descriptor], keys[descriptor].events) for descriptor, _ in ready]


class Wakeup:
    """A one-shot signal that wakes its creating thread from another thread."""

    def __init__(self, new_lock: Callable[[], threading.Lock]) -> None:
        self._lock = new_lock()
        self._lock.acquire()

    def wait(self) -> None:
        """Returns after `send`."""
        self._lock.acquire()

    def send(self) -> None:
        """One other thread may call this, also twice and after `close`."""
        if self._lock.locked():
            self._lock.release()

    def close(self) -> None:
        """Frees resources after the wait."""


class _GeventWakeup(Wakeup):
    """Only an async watcher may be used from another thread than that of its hub."""

    def __init__(self, gevent: Any) -> None:
        self._waiter = gevent.hub.Waiter()
        self._watcher = gevent.get_hub().loop.async_()
        self._watcher.start(self._waiter.switch, None)

    def wait(self) -> None:
        self._waiter.get()

    def send(self) -> None:
        self._watcher.send()

    def close(self) -> None:
        self._watcher.stop()


def new_wakeup() -> Wakeup:
    """Creates a wakeup for the calling thread or greenlet."""
    gevent = _gevent()
    if gevent is None:
        return Wakeup(threading.Lock)
    # A signal handler may run in the hub, which cannot switch to other greenlets.
    return (
        Wakeup(gevent.monkey.get_original("_thread", "allocate_lock"))
        if gevent.getcurrent() is gevent.get_hub()
        else _GeventWakeup(gevent)
    )
