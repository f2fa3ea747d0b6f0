"""Real threads and waits in a program that gevent may have patched.

There `threading` makes greenlets. An event loop in a greenlet counts as running in all other greenlets, and Django then refuses its database to
them. So the event loop gets a thread of the operating system, and a greenlet that waits for it lets the others run.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from typing import Any

__all__ = ["Wakeup", "is_patched", "new_wakeup", "start_thread"]


def _gevent() -> Any:
    """The module, if it has patched the program."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey is not None and monkey.is_module_patched("socket") else None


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
            gevent.get_hub().destroy(destroy_loop=True)

    gevent.monkey.get_original("_thread", "start_new_thread")(act_and_clean_up, ())


class Wakeup:
    """The thread that made it waits once, until another thread wakes it."""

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
        """Nobody waits any more."""


class _GreenWakeup(Wakeup):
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
    """One for the calling thread or greenlet."""
    gevent = _gevent()
    if gevent is None:
        return Wakeup(threading.Lock)
    # A signal handler may run in the hub, which cannot switch to other greenlets.
    return Wakeup(gevent.monkey.get_original("_thread", "allocate_lock")) if gevent.getcurrent() is gevent.get_hub() else _GreenWakeup(gevent)
