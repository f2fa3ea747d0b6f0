"""Runs handlers in child processes.

`process_child` and `process_host` are the worker's side of a child, and `process_main` and
`process_proxies` run inside it. `concurrent.futures` is not used, because it cannot kill a single
job, and one crash breaks its whole pool.
"""

from __future__ import annotations

import asyncio
import pickle
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any

from .client import Client
from .delivery import Message
from .errors import checked_count
from .process_child import PROCESS_NAME, Child
from .process_host import Host
from .process_protocol import Job

__all__ = ["PooledHandler", "ProcessPool", "check_main_guard"]


class ProcessPool:
    """Child processes for CPU-bound handlers. Pass it as a handler's `pool` option.

    Each running job has a child to itself, so `concurrency` determines the number of children. They
    start on demand and are reused, also by other handlers with the same pool. A timeout or a
    cancellation kills the child, and a crash fails only that attempt.

    A child imports the program's main module. The handler must therefore be defined at module
    level, and `worker.run()` must be guarded by `if __name__ == "__main__":`.

    Example::

        worker = qwerq.Worker("localhost:9876")

        @worker.process("scans", pool=qwerq.ProcessPool(), concurrency=4, timeout=600)
        def recognize(message: qwerq.Message[bytes]) -> bytes:
            return message.body.upper()
    """

    def __init__(
        self,
        *,
        max_jobs_per_child: int | None = None,
        initializer: Callable[[], object] | None = None,
    ) -> None:
        """Configures the pool, without starting a process.

        A child is replaced after `max_jobs_per_child` jobs, which bounds memory leaks; by default
        it is kept. `initializer` runs once in each child, outside any handler's timeout.
        """
        if max_jobs_per_child is not None:
            checked_count(max_jobs_per_child, "max_jobs_per_child")
        self._max_jobs = max_jobs_per_child
        self._initializer = initializer
        self._by_loop: dict[asyncio.AbstractEventLoop, _Children] = {}

    def _bind(self, client: Client, handler: Callable[[Any], Any]) -> PooledHandler:
        return PooledHandler(self, client, handler)


class _Children:
    """The processes that a pool has started for the handlers of one event loop."""

    def __init__(self) -> None:
        self.handlers = 0
        self.idle: list[Child] = []
        self.exits: set[asyncio.Future[str]] = set()

    def take_idle(self) -> Child | None:
        while self.idle:
            if (child := self.idle.pop()).is_usable:
                return child
        return None


class PooledHandler:
    """One handler's use of a pool, from `open` to `close`."""

    def __init__(self, pool: ProcessPool, client: Client, handler: Callable[[Any], Any]) -> None:
        """Raises `TypeError` if a child could not import the handler or the initializer."""
        check_main_guard()
        self._pool = pool
        self._client = client
        self._handler = _pickled(handler)
        self._initializer = _pickled(pool._initializer)

    def open(self) -> None:
        """Joins the other handlers that use the pool."""
        self._children = self._pool._by_loop.setdefault(self._client._loop, _Children())
        self._children.handlers += 1

    async def call(
        self,
        messages: Sequence[Message[Any]],
        is_batch: bool,
        is_stopping: Callable[[], bool],
        untimed: AbstractContextManager[None],
    ) -> Any:
        """Runs the handler in a child. `untimed` is entered while a new child starts."""
        children = self._children
        host = Host(self._client, messages, is_stopping)
        job = Job(self._handler, host.pickled_messages(), is_batch)

        child = children.take_idle()
        if child is None:
            with untimed:
                child = Child(self._initializer, self._handler)
                children.exits.add(child.exited)
                child.exited.add_done_callback(children.exits.discard)
                await child.ready()

        try:
            return await child.run(job, host)
        finally:
            if child.jobs == self._pool._max_jobs or not children.handlers:
                child.dismiss()
            elif child.is_usable:
                children.idle.append(child)

    def close(self) -> None:
        """Dismisses the children, unless other handlers still use the pool."""
        self._children.handlers -= 1
        if not self._children.handlers:
            del self._pool._by_loop[self._client._loop]
            while (child := self._children.take_idle()) is not None:
                child.dismiss()

    async def wait_closed(self) -> None:
        """Waits for the children that `close` has dismissed."""
        if not self._children.handlers and self._children.exits:
            await asyncio.wait(self._children.exits)


def check_main_guard() -> None:
    """Raises `RuntimeError` in a pool's child, which must not become a worker itself."""
    process = sys.modules.get("multiprocessing.process")
    # The name is already set while the child imports the main module.
    if process is not None and process.current_process().name == PROCESS_NAME:
        raise RuntimeError(
            "a child of a process pool cannot run a worker; guard the call with "
            '`if __name__ == "__main__":`'
        )


def _pickled(function: Callable[..., object] | None) -> bytes:
    try:
        return pickle.dumps(function)
    except Exception as error:
        name = getattr(function, "__qualname__", function)
        raise TypeError(
            f"a process pool cannot run {name}; define it at the top level of a module ({error})"
        ) from error
