"""Runs handlers in child processes.

`process_child` and `process_host` are the worker's side of a child, and `process_main` and
`process_proxies` run inside it. `process_starter` handles children that cannot start.
`concurrent.futures` is not used, because it cannot kill a single job, and one crash breaks its
whole pool.
"""

import asyncio
import sys
from collections.abc import Callable, Sequence
from typing import Any

from .client import Client
from .delivery import Message
from .errors import checked_count
from .process_child import PROCESS_NAME, Child
from .process_databases import databases_under_test
from .process_host import Host
from .process_inline import InlineInitializer
from .process_pickle import CannotStartError, Code, code_of
from .process_protocol import UNGUARDED, UNGUARDED_STATUS, Job, Load, Setup
from .process_proxies import Parent
from .signals import exit_at_once
from .trace_context import current_trace

__all__ = ["PooledHandler", "ProcessPool", "check_main_guard"]


class ProcessPool:
    """Child processes for CPU-bound handlers. Pass it as a handler's `pool` option.

    Each running job has a child to itself, so `concurrency` determines the number of children. They
    start on demand and are reused, also by other handlers with the same pool. A timeout or a
    cancellation kills the child, and a crash fails only that attempt. If a child cannot start, its
    job is released without using up an attempt, and the pool tries again.

    A child imports the program's main module. The handler must therefore be defined at module
    level, and `worker.run()` must be guarded by `if __name__ == "__main__":`.

    A test's mocks do not apply in a child; see the `inline_pools` option of `testing.StandIn`.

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
        self._inline_initializer = None if initializer is None else InlineInitializer(initializer)
        self._by_loop: dict[asyncio.AbstractEventLoop, _Children] = {}

    def _bind(
        self, client: Client, handler: Callable[[Any], Any], message_type: type[Any] | None
    ) -> PooledHandler:
        return PooledHandler(self, client, handler, message_type)


class _Children:
    """The processes that a pool has started for the handlers of one event loop."""

    def __init__(self) -> None:
        self.handlers = 0
        self.idle: list[Child] = []
        self.running: set[Child] = set()

    def start(self) -> Child:
        child = Child()
        self.running.add(child)
        child.exited.add_done_callback(lambda _: self.running.discard(child))
        return child

    def take_idle(self, handler: Code | None = None) -> Child | None:
        """Takes the most recently used child. With `handler`, it must have loaded that handler."""
        for child in self.idle[::-1]:
            if handler is None or handler in child.handlers:
                self.idle.remove(child)
                if child.is_usable:
                    return child
        return None


class PooledHandler:
    """One handler's use of a pool, from `open` to `close`."""

    def __init__(
        self,
        pool: ProcessPool,
        client: Client,
        handler: Callable[[Any], Any],
        message_type: type[Any] | None,
    ) -> None:
        """Raises `TypeError` if the handler, its message type or the initializer has no module."""
        check_main_guard()
        self._pool = pool
        self._client = client
        self._handler = _importable((handler, message_type), handler)
        self._initializer = _importable(pool._initializer, pool._initializer)

    def open(self) -> None:
        """Joins the other handlers that use the pool."""
        self._children = self._pool._by_loop.setdefault(self._client._loop, _Children())
        self._children.handlers += 1

    @property
    def has_child(self) -> bool:
        """Whether a busy or idle child has loaded the handler."""
        running = self._children.running
        return any(self._handler in child.handlers and child.is_usable for child in running)

    def take_ready(self) -> Child | None:
        """Takes an idle child that has loaded the handler, if there is one."""
        return self._children.take_idle(self._handler)

    async def acquire(self) -> Child:
        """Takes or starts a child, and loads the handler in it. Raises as `Child.prepare` does."""
        child = self.take_ready() or self._children.take_idle()
        if child is None:
            main = self._initializer.main or self._handler.main
            uses_django = "django.apps" in sys.modules and sys.modules["django.apps"].apps.ready
            databases = await databases_under_test() if uses_django else {}
            child = self._children.start()
            await child.prepare(Setup(main, uses_django, self._initializer, databases))
        if self._handler not in child.handlers:
            await child.prepare(Load(self._handler))
            child.handlers.add(self._handler)
        return child

    async def call(
        self,
        child: Child,
        messages: Sequence[Message[Any]],
        is_batch: bool,
        is_stopping: Callable[[], bool],
    ) -> Any:
        """Runs the handler in a child from `acquire`, and puts the child back."""
        try:
            host = Host(self._client, messages, is_stopping)
            job = Job(self._handler, host.pickled_messages(), is_batch, current_trace())
            return await child.run(job, host)
        finally:
            self.put_back(child)

    def put_back(self, child: Child) -> None:
        """Makes a child available to other jobs, or dismisses it."""
        if child.jobs == self._pool._max_jobs or not self._children.handlers:
            child.dismiss()
        elif child.is_usable:
            self._children.idle.append(child)

    def close(self) -> None:
        """Dismisses the children, unless other handlers still use the pool."""
        self._children.handlers -= 1
        if not self._children.handlers:
            del self._pool._by_loop[self._client._loop]
            while (child := self._children.take_idle()) is not None:
                child.dismiss()

    async def wait_closed(self) -> None:
        """Waits for the children that `close` has dismissed."""
        if not self._children.handlers and self._children.running:
            await asyncio.wait([child.exited for child in self._children.running])


def check_main_guard() -> None:
    """Fails in a pool's child, which must not become a worker itself."""
    process = sys.modules.get("multiprocessing.process")
    # The name is already set while the child imports the main module.
    if process is None or process.current_process().name != PROCESS_NAME:
        return
    if Parent.current is None:
        exit_at_once(UNGUARDED_STATUS)
    raise CannotStartError(UNGUARDED)


def _importable(value: object, function: Callable[..., object] | None) -> Code:
    try:
        return code_of(value)
    except Exception as error:
        name = getattr(function, "__qualname__", function)
        raise TypeError(
            f"a process pool cannot run {name}; define it and the types that it uses at the top "
            f"level of a module ({error})"
        ) from error
