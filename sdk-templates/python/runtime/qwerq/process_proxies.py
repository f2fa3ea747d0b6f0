"""The client and the messages that a handler sees in a child process.

They forward each operation to the worker. The child has no broker connection of its own, because it
could not send heartbeats while native code holds the GIL.
"""

import asyncio
import itertools
import os
import threading
from collections.abc import Awaitable, Callable, Generator, Iterable
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from functools import cached_property
from queue import SimpleQueue
from typing import Any, ClassVar, NoReturn, cast
lazy from multiprocessing.connection import Connection

from . import opcode
from .admin import Admin
from .client import Client
from .delivery import Message
from .durations import Duration
from .event_loop import DONE
from .hooks import Hooks
from .lease import LeaseAction
from .process_protocol import Call, Job, Load, Reply, Report, Setup
from .progress import Progress, progress_of
from .request import Request
from .trace_context import current_trace

__all__ = ["MessageProxy", "Parent"]


_REQUEST_FIELDS = ("opcode", "payload", "expect", "repeats", "may_wait")


class Parent:
    """A child's thread-safe end of the pipe to its worker."""

    current: ClassVar[Parent | None] = None
    """The worker, if this process is a child in its pool."""

    def __init__(self, pipe: Connection) -> None:
        self.jobs: SimpleQueue[Setup | Load | Job | None] = SimpleQueue()
        self._pipe = pipe
        self._process = os.getpid()
        self._sending = threading.Lock()
        self._numbers = itertools.count()
        self._calls: dict[int, Future[Any]] = {}
        threading.Thread(target=self._receive, name="qwerq pipe", daemon=True).start()

    @cached_property
    def client(self) -> Client:
        """The value of `worker.client` in this process."""
        return _ClientProxy(self)

    def send(self, item: object) -> None:
        """Writes to the pipe in the calling thread, which may keep the GIL afterwards."""
        if os.getpid() != self._process:
            raise RuntimeError("a process that the handler has forked cannot reach the worker")
        with self._sending:
            self._pipe.send(item)

    def call(self, method: str, *arguments: Any) -> Future[Any]:
        """Starts a method of `process_host.Host` in the worker."""
        number = next(self._numbers)
        reply: Future[Any] = Future()
        reply.set_running_or_notify_cancel()
        self._calls[number] = reply
        self.send(Call(number, method, arguments))
        return reply

    def _receive(self) -> None:
        with suppress(EOFError, OSError):
            while True:
                item = self._pipe.recv()
                if not isinstance(item, Reply):
                    self.jobs.put(item)
                elif item.failure is None:
                    self._calls.pop(item.number).set_result(item.value)
                else:
                    self._calls.pop(item.number).set_exception(item.failure.exception())
        self.jobs.put(None)


class MessageProxy(Message[Any]):
    """A copy of a message whose lease the worker holds."""

    def __init__(self, parent: Parent, key: int, attributes: dict[str, Any]) -> None:
        vars(self).update(attributes)
        self._parent = parent
        self._key = key
        self._reported: Progress | None = None

    @property
    def is_held(self) -> bool:
        return bool(self._forward("is_held"))

    @property
    def is_stale(self) -> bool:
        return bool(self._forward("is_stale"))

    def progress(self, percent: float, text: str = "") -> None:
        progress = progress_of(percent, text)
        if progress != self._reported:
            self._parent.send(Report(self._key, progress))
        self._reported = progress

    def extend(self, length: Duration) -> Awaitable[None]:
        self._forward("extend", length)
        return DONE

    def _settle(self, action: LeaseAction) -> None:
        self._forward("_settle", action)

    def _settle_confirmed(self, action: LeaseAction) -> Awaitable[None]:
        self._forward("_settle_confirmed", action)
        return DONE

    def _forward(self, member: str, *arguments: Any) -> Any:
        return self._parent.call("message", self._key, member, *arguments).result()


class _ContinueTrace(Hooks):
    """Passes the job's trace to responders, because the worker's hooks do not run in a child."""

    async def around_call[T](
        self, queue: str, headers: dict[str, str], next: Callable[[], Awaitable[T]]
    ) -> T:
        headers.update(current_trace())
        return await next()


class _ClientProxy(Client):
    """A client that works in any event loop. Its own loop serves `sync.connect(worker.client)`."""

    def __init__(self, parent: Parent) -> None:
        self._parent = parent
        self._connection = cast(Any, _ConnectionProxy(parent))
        self._publisher = cast(Any, _PublisherProxy(parent))
        self._hooks = [_ContinueTrace()]
        self._process = os.getpid()
        self.admin = Admin(self._connection)

        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, name="qwerq client", daemon=True).start()
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0), self._loop).result()

    @contextmanager
    def _waiting_for(self, queue: str) -> Generator[str]:
        key, cause = self._parent.call("begin_wait", queue).result()
        try:
            yield cause
        finally:
            self._parent.call("end_wait", key)

    def _next_number(self) -> int:
        _unsupported()


class _ConnectionProxy:
    """Stands in for `Connection`."""

    session = None

    def __init__(self, parent: Parent) -> None:
        self._parent = parent

    @property
    def state(self) -> str:
        return str(self._parent.call("state").result())

    async def request(self, request: Request) -> tuple[bytes, None]:
        if request.opcode == opcode.FETCH:
            _unsupported()
        fields = {name: getattr(request, name) for name in _REQUEST_FIELDS}
        return await asyncio.wrap_future(self._parent.call("request", fields)), None

    def __getattr__(self, name: str) -> NoReturn:
        _unsupported()


class _PublisherProxy:
    """Stands in for `Publisher`."""

    def __init__(self, parent: Parent) -> None:
        self._parent = parent

    def publish(self, *arguments: Any) -> Awaitable[Any]:
        return self._forward("publish", *arguments)

    async def submit(self, *arguments: Any) -> Awaitable[Any]:
        """Waits for the confirmation, because the end of the job cancels its pending calls."""
        receipt = self.publish(*arguments, None, True)
        await receipt
        return receipt

    def publish_each(
        self, queue: str, contract: bytes, messages: Iterable[Any], timeout: Duration | None
    ) -> Awaitable[Any]:
        return self._forward("publish_each", queue, contract, list(messages), timeout)

    def publish_atomic(
        self, queue: str, contract: bytes, messages: Iterable[Any]
    ) -> Awaitable[Any]:
        return self._forward("publish_atomic", queue, contract, list(messages))

    def answered(self, queue: str) -> Awaitable[Any]:
        return self._forward("answered", queue)

    def _forward(self, method: str, *arguments: Any) -> Awaitable[Any]:
        return asyncio.wrap_future(self._parent.call("publisher", method, *arguments))


def _unsupported() -> NoReturn:
    raise RuntimeError(
        "in a process pool, `worker.client` cannot consume, serve or be closed; connect a separate "
        "client for that"
    )
