"""A worker: handlers of queues and calls on one connection; runs until it is told to stop. Owns
when things begin and end.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar, overload

from .attempt import checked_handler
from .client import Client, ConnectOptions, connect
from .contract import CallContract, Contract, MessageType, ResultContract
from .delivery import Message
from .durations import Duration
from .event_loop import call_soon
from .handling import Handling
from .queue import result_writer
from .report import warn
from .responder import Request, Responder
from .signals import stop_on_signals
from .subscription import ConsumeOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["CallHandler", "CallHandlers", "Worker", "call_handler", "client_in_test"]

M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)
T = TypeVar("T")
I = TypeVar("I")  # noqa: E741
O = TypeVar("O")  # noqa: E741

WAIT = 30.0
"""How many seconds a worker waits for its broker when it starts: both may start in any order."""

client_in_test: ContextVar[Client | None] = ContextVar("qwerq client in a test", default=None)
"""The client of a worker that does not run. `testing` sets it."""


class CallHandler(NamedTuple):
    """A function that answers the calls of a queue."""

    queue: str | CallContract[Any, Any]
    function: Callable[[Request[Any]], Any]


CallHandlers = Sequence[CallHandler]
"""What answers the calls of a whole service."""


def call_handler(
    queue: CallContract[M, R], function: Callable[[Request[M]], R | Awaitable[R]]
) -> CallHandler:
    """For generated code."""
    return CallHandler(queue, function)


class _Answering(Protocol[I, O]):
    """A decorator for a function that replies to `I` with `O`. The function keeps its type."""

    @overload
    def __call__(
        self, function: Callable[[Request[I]], Coroutine[Any, Any, O]], /
    ) -> Callable[[Request[I]], Coroutine[Any, Any, O]]: ...
    @overload
    def __call__(
        self, function: Callable[[Request[I]], Awaitable[O]], /
    ) -> Callable[[Request[I]], Awaitable[O]]: ...
    @overload
    def __call__(self, function: Callable[[Request[I]], O], /) -> Callable[[Request[I]], O]: ...


class _Processing(Protocol[I, O]):
    """A decorator for a function that handles `I` and returns the result `O`, or None. The function
    keeps its type.
    """

    @overload
    def __call__(
        self, function: Callable[[Message[I]], Coroutine[Any, Any, O]], /
    ) -> Callable[[Message[I]], Coroutine[Any, Any, O]]: ...
    @overload
    def __call__(
        self, function: Callable[[Message[I]], Awaitable[O | None]], /
    ) -> Callable[[Message[I]], Awaitable[O | None]]: ...
    @overload
    def __call__(self, function: Callable[[Message[I]], O], /) -> Callable[[Message[I]], O]: ...
    @overload
    def __call__(
        self, function: Callable[[Message[I]], O | None], /
    ) -> Callable[[Message[I]], O | None]: ...


class Worker:
    """Handlers on one connection.

        worker = Worker("localhost:9876")

        @worker.handler(queues.ORDERS_CREATED, group="billing", concurrency=8)
        async def bill(message: Message[Order]) -> None:
            ...

        worker.run()

    A lost connection ends nothing: the client comes back, and so do subscriptions. A worker ends
    when it is told to stop, or when a subscription ends with an error, which it then raises.
    """

    def __init__(
        self,
        address: str | Iterable[str] | Client = "localhost:9876",
        *,
        lifespan: Callable[[Client], AbstractAsyncContextManager[Any]] | None = None,
        on_ready: Callable[[], object] | None = None,
        **options: Unpack[ConnectOptions],
    ) -> None:
        """`lifespan` is an async context manager around all handlers: for what they need, such as a
        pool of connections.

        `on_ready` is called when every subscription is open. A client that is given instead of an
        address stays open when the worker ends.
        """
        self._address = address
        self._options: ConnectOptions = {"wait": WAIT, **options}
        self._lifespan = lifespan
        self._on_ready = on_ready
        self._begins: list[Callable[[Client], Handling | Responder]] = []
        self._client: Client | None = None
        self._run: _Run | None = None
        # It was told to stop, and has not ended since.
        self._is_told = False
        self._is_stopping = False

    @property
    def client(self) -> Client:
        """The worker's connection, for handlers that publish or call. It is there while the worker
        runs, and in `testing`.

        Its calls need `await`. A plain function makes a blocking client of it:
        `sync.connect(worker.client)`.
        """
        client = self._client or client_in_test.get()
        if client is None:
            raise RuntimeError("the worker does not run; its client is there from the lifespan on")
        return client

    @property
    def is_stopping(self) -> bool:
        """Whether the worker was told to stop. What runs is finished; a handler of long work may
        return early instead.
        """
        return self._is_stopping

    @overload
    def handler(
        self, queue: str, *, timeout: Duration | None = None, **options: Unpack[ConsumeOptions]
    ) -> Callable[[Callable[[Message[bytes]], T]], Callable[[Message[bytes]], T]]: ...
    @overload
    def handler(
        self,
        queue: Contract[M],
        *,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Callable[[Callable[[Message[M]], T]], Callable[[Message[M]], T]]: ...
    def handler(
        self,
        queue: str | Contract[Any],
        *,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Callable[[Any], Any]:
        """Gives each message of a queue to the function, `concurrency` (1) at once, and settles it
        by how that ends.

        | the function | the message |
        |---|---|
        | returns | is acknowledged |
        | raises `Reject` | goes to the dead letters at once |
        | raises `Retry(after=60)` | comes again after a minute |
        | raises `Snooze(60)` | the same, and it costs no attempt |
        | raises anything else | comes again after the queue's `retry_backoff`, until its `max_deliveries` |
        | runs for longer than `timeout` | the same; the function is cancelled |
        | is not called, since the payload does not decode | goes to the dead letters at once |

        An `async def` runs in the event loop, a plain function in a thread. The function stays as
        it is, so that it can be called and tested.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).handle(function, timeout=timeout, **options)
            )
            return function

        return register

    @overload
    def process(
        self, queue: str, *, timeout: Duration | None = None, **options: Unpack[ConsumeOptions]
    ) -> _Processing[bytes, bytes]: ...
    @overload
    def process(
        self,
        queue: ResultContract[M, R],
        *,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> _Processing[M, R]: ...
    def process(
        self,
        queue: str | ResultContract[Any, Any],
        *,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Any:
        """As `handler`, and what the function returns is the message's result, for `wait` and
        `status`. None is an ack without one.

        A result of another type, or one above 64 KiB, makes a dead letter at once, because a retry
        would do the work again.
        """
        result_writer(None if isinstance(queue, str) else queue)

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).process(function, timeout=timeout, **options)
            )
            return function

        return register

    @overload
    def batch_handler(
        self,
        queue: str,
        *,
        size: int = 100,
        wait: Duration = 1.0,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Callable[[Callable[[list[Message[bytes]]], T]], Callable[[list[Message[bytes]]], T]]: ...
    @overload
    def batch_handler(
        self,
        queue: Contract[M],
        *,
        size: int = 100,
        wait: Duration = 1.0,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Callable[[Callable[[list[Message[M]]], T]], Callable[[list[Message[M]]], T]]: ...
    def batch_handler(
        self,
        queue: str | Contract[Any],
        *,
        size: int = 100,
        wait: Duration = 1.0,
        timeout: Duration | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Callable[[Any], Any]:
        """As `handler`, with a list of up to `size` messages, or of those that came within `wait`
        after the first.

        What becomes of the function becomes of all messages that it has not settled by itself.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).handle_batches(
                    function, size=size, wait=wait, timeout=timeout, **options
                )
            )
            return function

        return register

    @overload
    def call_handler(
        self, queue: str, *, concurrency: int | None = None
    ) -> _Answering[bytes, bytes]: ...
    @overload
    def call_handler(
        self, queue: CallContract[M, R], *, concurrency: int | None = None
    ) -> _Answering[M, R]: ...
    def call_handler(
        self, queue: str | CallContract[Any, Any], *, concurrency: int | None = None
    ) -> Any:
        """Answers the calls of a queue with what the function returns, up to 32 (`concurrency`) at
        once.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            self.serve_all([CallHandler(queue, function)], concurrency=concurrency)
            return function

        return register

    def serve_all(self, handlers: CallHandlers, *, concurrency: int | None = None) -> None:
        """Answers all calls of a service: `worker.serve_all(queues.pricing_handlers(Desk()))`."""
        for handler in handlers:
            checked_handler(handler.function)
            self._begins.append(partial(_serve, handler, concurrency))

    def run(self) -> None:
        """Runs until SIGTERM or Ctrl-C, and returns when what runs is done and confirmed. Another
        signal ends the program at once.

        In another thread than the main one, which gets no signals, it runs until `stop`.
        """
        asyncio.run(self._run_until_signal())

    async def _run_until_signal(self) -> None:
        if threading.current_thread() is not threading.main_thread():
            await self.serve()
            return
        forget = stop_on_signals(self.stop)
        try:
            await self.serve()
        finally:
            forget()

    def stop(self) -> None:
        """Tells the worker to stop. May be called from any thread. One that does not run yet ends
        as soon as it is to run.
        """
        self._is_told = self._is_stopping = True
        if (run := self._run) is not None:
            for part in run.parts:
                part.halt()
            call_soon(run.loop, run.stop)

    async def serve(self) -> None:
        """Runs until `stop` is called, in an event loop that is there already; signals are the
        program's. Then it can be called again.
        """
        if not self._begins:
            raise RuntimeError("the worker has no handlers")
        if self._run is not None:
            raise RuntimeError("the worker runs already")
        self._is_stopping = self._is_told
        try:
            if not self._is_told:
                self._run = _Run(self._serve)
                await self._run.ended()
        finally:
            self._run = self._client = None
            self._is_told = False

    async def _serve(self, run: _Run) -> None:
        async with AsyncExitStack() as stack:
            run.parts = await self._open(stack)
            run.is_open = True
            await self._work(run.parts, run.stopping)

    async def _open(self, stack: AsyncExitStack) -> list[Handling | Responder]:
        """Connects, and opens every subscription; nothing is handled before all are open."""
        if isinstance(self._address, Client):
            self._client = self._address
        else:
            self._client = await stack.enter_async_context(connect(self._address, **self._options))
        await stack.enter_async_context((self._lifespan or _nothing)(self._client))
        parts: list[Handling | Responder] = []
        for begin in self._begins:
            parts.append(begin(self._client))
            stack.push_async_callback(parts[-1].stop)
        handlings = [part for part in parts if isinstance(part, Handling)]
        for handling in handlings:
            handling.may_begin.clear()
        for part in parts:
            await part.ready()
        if self._on_ready is not None:
            told = self._on_ready()
            if isawaitable(told):
                await told
        for handling in handlings:
            handling.may_begin.set()
        return parts

    async def _work(self, parts: Sequence[Handling | Responder], stopping: asyncio.Event) -> None:
        """Waits until the worker is told to stop, or a part ends, whose error it raises."""
        waits = [asyncio.ensure_future(part.wait()) for part in parts]
        told = asyncio.ensure_future(stopping.wait())
        try:
            await asyncio.wait([*waits, told], return_when=asyncio.FIRST_COMPLETED)
        finally:
            # It was cancelled if a task of the lifespan has failed.
            told.cancel()
            self._is_stopping = True
            for wait in waits:
                wait.add_done_callback(lambda wait: wait.cancelled() or wait.exception())
        await asyncio.gather(*(part.stop() for part in parts), return_exceptions=True)
        for result in await asyncio.gather(*waits, return_exceptions=True):
            if isinstance(result, Exception):
                raise result
        if not self._is_told:
            warn("the worker ends, because its client or one of its subscriptions was closed")


class _Run:
    """One run of a worker. All of it is one task: what a lifespan has, such as a task group, must
    be left where it was entered.
    """

    def __init__(self, serve: Callable[[_Run], Coroutine[Any, Any, None]]) -> None:
        self.loop = asyncio.get_running_loop()
        self.stopping = asyncio.Event()
        # Every subscription is open, and handlers run.
        self.is_open = False
        self.parts: Sequence[Handling | Responder] = ()
        self._task = asyncio.ensure_future(serve(self))

    def stop(self) -> None:
        """Lets what runs finish. What is not open yet may take long, so it is given up."""
        if not self.is_open and not self.stopping.is_set():
            self._task.cancel()
        self.stopping.set()

    async def ended(self) -> None:
        """Waits for the end, and raises what ended it."""
        try:
            await self._task
        except asyncio.CancelledError:
            if self.is_open or not self.stopping.is_set():
                raise


def _serve(handler: CallHandler, concurrency: int | None, client: Client) -> Responder:
    return client.service(handler.queue).serve(handler.function, concurrency=concurrency)


@asynccontextmanager
async def _nothing(_: Client) -> AsyncGenerator[None]:
    yield
