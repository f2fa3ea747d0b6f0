"""The worker, which runs message and call handlers from startup to graceful shutdown."""

import asyncio
import threading
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from contextvars import ContextVar
from functools import partial
from inspect import isawaitable
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar, Unpack, overload

from .attempt import checked_handler
from .client import Client, ConnectOptions, connect
from .contract import (
    AnyContract,
    BaseContract,
    BaseResultContract,
    CallContract,
    MessageType,
)
from .dead_letters import DeadLetter, warning_if_overdue
from .delivery import Message
from .durations import Duration
from .errors import invalid
from .event_loop import call_soon
from .handling import HandlerOptions, Handling
from .process_pool import check_main_guard
from .process_proxies import Parent
from .queue import result_writer
from .report import warn
from .responder import Request, Responder
from .router import RouterContract
from .router_handlers import JobOptions, methods, routes
from .shared_limit import limit_for
from .signals import stop_on_signals
from .subscription import ConsumeOptions
from .type_parameters import Body, Group

if TYPE_CHECKING:
    from google.protobuf.empty_pb2 import Empty  # type: ignore[import, unused-ignore]

__all__ = ["CallHandler", "CallHandlers", "Worker", "call_handler", "client_in_test"]

M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)
T = TypeVar("T")
H = TypeVar("H")

WAIT = 30.0
"""How many seconds a worker waits for its broker when it starts: both may start in any order."""

client_in_test: ContextVar[Client | None] = ContextVar("qwerq client in a test", default=None)
"""The client of a worker that does not run. `testing` sets it."""


class CallHandler(NamedTuple):
    """A request/reply queue paired with the function that answers its calls."""

    queue: str | CallContract[Any, Any]
    function: Callable[[Request[Any]], Any]


CallHandlers = Sequence[CallHandler]
"""The handlers for all methods of a service; see `Worker.serve_all`."""


def call_handler[M: MessageType, R: MessageType](
    queue: CallContract[M, R], function: Callable[[Request[M]], R | Awaitable[R]]
) -> CallHandler:
    """Pairs a contract with a handler of matching types. Called by generated code."""
    return CallHandler(queue, function)


class _Answering[I, O](Protocol):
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
    @overload
    def __call__(
        self: _Answering[I, Empty], function: Callable[[Request[I]], Coroutine[Any, Any, None]], /
    ) -> Callable[[Request[I]], Coroutine[Any, Any, None]]: ...
    @overload
    def __call__(
        self: _Answering[I, Empty], function: Callable[[Request[I]], None], /
    ) -> Callable[[Request[I]], None]: ...


class _Processing[I, O](Protocol):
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
    """Runs message and call handlers over one connection.

    The worker reconnects and resubscribes automatically. It runs until it is stopped, or until a
    subscription fails, in which case it raises that error.

    Example::

        worker = qwerq.Worker("localhost:9876")

        @worker.handler("emails", group="mailer", concurrency=8)
        async def send(message: qwerq.Message[bytes]) -> None:
            print(message.body)

        worker.run()
    """

    def __init__(
        self,
        address: str | Iterable[str] | Client = "localhost:9876",
        *,
        concurrency: int | None = None,
        lifespan: Callable[[Client], AbstractAsyncContextManager[Any]] | None = None,
        on_ready: Callable[[], object] | None = None,
        **options: Unpack[ConnectOptions],
    ) -> None:
        """Configures the worker, which connects when `run` or `serve` is called.

        `concurrency` limits how many message handlers run at once across all queues; see
        `SharedLimit`. It does not apply to call handlers and dead letter handlers. By default
        there is no such limit.

        `lifespan` returns an async context manager that stays entered while handlers run, for
        resources such as a database pool. `on_ready` is called once every subscription is open. A
        `Client` passed instead of an address is left open. See `ConnectOptions` for the other
        options.
        """
        self._address = address
        self._options: ConnectOptions = {"wait": WAIT, **options}
        self._limit = None if concurrency is None else limit_for("worker", concurrency)
        self._lifespan = lifespan
        self._on_ready = on_ready
        self._begins: list[Callable[[Client], Handling | Responder]] = []
        # These begin last, with the other parts as an argument.
        self._dead_letter_begins: list[Callable[[Client, list[Handling]], Handling]] = []
        self._client: Client | None = None
        self._run: _Run | None = None
        # Whether a stop was requested for the current or next run.
        self._is_told = False
        self._is_stopping = False

    @property
    def client(self) -> Client:
        """The worker's asyncio client, for handlers that publish or make calls.

        A non-async handler must wrap it: `sync.connect(worker.client)`. Raises `RuntimeError`
        unless the worker is running or the handler runs under `qwerq.testing`.
        """
        if Parent.current is not None:
            return Parent.current.client
        client = self._client or client_in_test.get()
        if client is None:
            raise RuntimeError(
                "the worker does not run; use `worker.client` in a handler or the lifespan"
            )
        return client

    @property
    def is_stopping(self) -> bool:
        """Whether shutdown has begun. A long-running handler can check this to finish early."""
        if Parent.current is not None:
            return bool(Parent.current.call("is_stopping").result())
        return self._is_stopping

    def _limited(self, options: HandlerOptions) -> HandlerOptions:
        """Applies the worker's limit to a handler that has no limit of its own."""
        limit = options.get("limit")
        return {**options, "limit": self._limit if limit is None else limit}

    @overload
    def handler[T](
        self,
        queue: str,
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Callable[[Message[bytes]], T]], Callable[[Message[bytes]], T]]: ...
    @overload
    def handler(
        self,
        queue: BaseContract[Any, Group, Body, Any],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Callable[[Message[Body]], T]], Callable[[Message[Body]], T]]: ...
    def handler(
        self,
        queue: str | AnyContract,
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Any], Any]:
        """Returns a decorator that registers a function to handle a queue's messages.

        `concurrency` defaults to the worker's, or else to 1. There is no `timeout` by default. See
        `ConsumeOptions` and `HandlerOptions` for the other options.

        Messages are settled automatically:

        | the handler | the message |
        |---|---|
        | returns | is acknowledged, with the value if that is of the contract's result type |
        | raises `Reject` | is dead-lettered immediately, or as the queue's `on_failure` says |
        | raises `Retry(after=60)` | is retried after a minute |
        | raises `Snooze(60)` | is redelivered after a minute, without using up an attempt |
        | raises anything else | is retried after `retry_backoff`, up to `max_deliveries` |
        | exceeds `timeout` and is cancelled | is retried in the same way |
        | is skipped because the payload does not decode | is rejected |

        Returning `Reject`, `Retry` or `Snooze` is the same as raising it.

        An `async def` runs in the event loop, and a plain `def` in a thread. The decorator returns
        the function unchanged, so tests can call it. It raises `TypeError` for a generator
        function.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).handle(
                    function, timeout=timeout, group=group, **self._limited(options)
                )
            )
            return function

        return register

    @overload
    def process(
        self,
        queue: str,
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> _Processing[bytes, bytes]: ...
    @overload
    def process(
        self,
        queue: BaseResultContract[Any, R, Group, Body, Any],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> _Processing[Body, R]: ...
    def process(
        self,
        queue: str | BaseResultContract[Any, Any, Any, Any, Any],
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Any:
        """Like `handler`, but any return value must be the result for `Queue.wait` and `status`.

        Returning None acknowledges without a result. A result of the wrong type or over 64 KiB
        dead-letters the message, because a retry would repeat the work. Raises `TypeError` if the
        contract has no result type.
        """
        result_writer(None if isinstance(queue, str) else queue)

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).process(
                    function, timeout=timeout, group=group, **self._limited(options)
                )
            )
            return function

        return register

    @overload
    def batch_handler[T](
        self,
        queue: str,
        *,
        size: int = 100,
        wait: Duration = 1.0,
        key_runs: bool = False,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Callable[[list[Message[bytes]]], T]], Callable[[list[Message[bytes]]], T]]: ...
    @overload
    def batch_handler(
        self,
        queue: BaseContract[Any, Group, Body, Any],
        *,
        size: int = 100,
        wait: Duration = 1.0,
        key_runs: bool = False,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Callable[[list[Message[Body]]], T]], Callable[[list[Message[Body]]], T]]: ...
    def batch_handler(
        self,
        queue: str | AnyContract,
        *,
        size: int = 100,
        wait: Duration = 1.0,
        key_runs: bool = False,
        timeout: Duration | None = None,
        group: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Any], Any]:
        """Like `handler`, but passes lists of up to `size` messages.

        A partial batch is handled once `wait` has passed since its first message, or as soon as the
        backlog waits for it. The handler's outcome applies to every message that it has not settled
        itself. After two failures, a message has its last attempt alone.

        A batch has one message of each ordering key. With `key_runs` it may have several, in order.
        If one of them fails, the later ones are redelivered after it and use up no attempt.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            checked_handler(function)
            self._begins.append(
                lambda client: client.queue(queue).handle_batches(
                    function,
                    size=size,
                    wait=wait,
                    key_runs=key_runs,
                    timeout=timeout,
                    group=group,
                    **self._limited(options),
                )
            )
            return function

        return register

    @overload
    def dead_letter_handler[T](
        self,
        queue: str,
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        concurrency: int = 1,
    ) -> Callable[[Callable[[DeadLetter[bytes]], T]], Callable[[DeadLetter[bytes]], T]]: ...
    @overload
    def dead_letter_handler(
        self,
        queue: BaseContract[M, Group, Any, Any],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        concurrency: int = 1,
    ) -> Callable[[Callable[[DeadLetter[M]], T]], Callable[[DeadLetter[M]], T]]: ...
    def dead_letter_handler(
        self,
        queue: str | AnyContract,
        *,
        timeout: Duration | None = None,
        group: str | None = None,
        concurrency: int = 1,
    ) -> Callable[[Any], Any]:
        """Returns a decorator that registers a function to handle a queue's final failures.

        It is called at least once for each dead letter of the queue and group, which stays in
        place. A job that expires without a failed attempt becomes a dead letter only with
        `on_expiry = "dlq"`.

        If the function raises anything, even `Reject`, it is retried with backoff until it returns.
        A dead letter that cannot be decoded is logged and skipped.

        Without `timeout`, a call that exceeds the job's timeout is logged, but not cancelled.

        `group` defaults to the group in which this worker handles the queue. Hooks do not wrap the
        calls.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            def begin(client: Client, others: list[Handling]) -> Handling:
                source = client.queue(queue)
                job = _job_handling(source.name, group, others)
                options: ConsumeOptions = {} if job is None else job._subscription._options
                handling = source.handle_dead_letters(
                    function,
                    timeout=timeout,
                    group=options.get("group", group),
                    concurrency=concurrency,
                    start_at=options.get("start_at"),
                )
                if timeout is None and job is not None and job._timeout < inf:
                    handling._call = warning_if_overdue(handling._call, job._timeout)
                return handling

            checked_handler(function)
            self._dead_letter_begins.append(begin)
            return function

        return register

    def implement(
        self,
        router: RouterContract[H, Group],
        handlers: H,
        *,
        jobs: Mapping[AnyContract, JobOptions] | None = None,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Handles a whole router or service, as in `worker.implement(queues.PHOTOS, Photos())`.

        `handlers` subclasses the router's generated base class. Each method behaves as with
        `handler`, or as with `process` if its job has a result.

        All types share `concurrency`, which defaults to the worker's limit, or else to 1. The other
        options apply to each type, and `jobs` overrides them by contract:
        `jobs={queues.PHOTOS_RESIZE: {"timeout": 60}}`. Raises `TypeError` if a handler is missing.

        The methods of a service behave as with `call_handler`. Their only option is `concurrency`,
        which applies to each method.
        """
        if calls := methods(router, handlers):
            concurrency = options.pop("concurrency", None)
            if options or jobs or timeout is not None or group is not None:
                raise TypeError("the only option of a service is `concurrency`")
            self.serve_all([CallHandler(*call) for call in calls], concurrency=concurrency)
            return

        common: JobOptions = {**options, "timeout": timeout, "group": group}
        for contract, handler, own in routes(router, handlers, common, jobs or {}, self._limit):
            register: Any = self.process if hasattr(contract, "result") else self.handler
            register(contract, **own)(handler)

    @overload
    def call_handler(
        self, queue: str, *, concurrency: int | None = None
    ) -> _Answering[bytes, bytes]: ...
    @overload
    def call_handler[M: MessageType, R: MessageType](
        self, queue: CallContract[M, R], *, concurrency: int | None = None
    ) -> _Answering[M, R]: ...
    def call_handler(
        self, queue: str | CallContract[Any, Any], *, concurrency: int | None = None
    ) -> Any:
        """Returns a decorator that registers a function to answer a queue's calls.

        Its return value is the reply. `concurrency` defaults to 32. See `Service.serve`.
        """

        def register(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
            self.serve_all([CallHandler(queue, function)], concurrency=concurrency)
            return function

        return register

    def serve_all(self, handlers: CallHandlers, *, concurrency: int | None = None) -> None:
        """Registers a whole service, as in `worker.serve_all(queues.pricing_handlers(Desk()))`."""
        for handler in handlers:
            checked_handler(handler.function)
            self._begins.append(partial(_serve, handler, concurrency))

    def run(self) -> None:
        """Runs the worker in a new event loop until SIGTERM, Ctrl-C or `stop`.

        Returns once running handlers have finished and their acks are confirmed. A second signal
        exits the process immediately. Signals are handled only in the main thread.

        Raises `ConnectError` if no broker answers within `wait` (30 s by default), or the error
        that ended a subscription.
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
        """Requests a graceful shutdown, from any thread.

        If the worker is not running yet, its next run returns immediately.
        """
        self._is_told = self._is_stopping = True
        if (run := self._run) is not None:
            for part in run.parts:
                part.halt()
            call_soon(run.loop, run.stop)

    async def serve(self) -> None:
        """Runs the worker in the current event loop until `stop` is called.

        Installs no signal handlers, and can be called again after it returns. Raises `RuntimeError`
        if the worker has no handlers or is already running.
        """
        check_main_guard()
        if not self._begins and not self._dead_letter_begins:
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
        with self._client._connection.as_worker():
            for begin in self._begins:
                parts.append(begin(self._client))
                stack.push_async_callback(parts[-1].stop)
            handlings = [part for part in parts if isinstance(part, Handling)]
            for begin_last in self._dead_letter_begins:
                handlings.append(begin_last(self._client, handlings))
                parts.append(handlings[-1])
                stack.push_async_callback(parts[-1].stop)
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
            warn("the worker is stopping because its client or one of its subscriptions was closed")


class _Run:
    """One run of a worker.

    It uses a single task, because a lifespan's resources, such as task groups, must exit in the
    task that entered them.
    """

    def __init__(self, serve: Callable[[_Run], Coroutine[Any, Any, None]]) -> None:
        self.loop = asyncio.get_running_loop()
        self.stopping = asyncio.Event()
        # Every subscription is open, and handlers run.
        self.is_open = False
        self.parts: Sequence[Handling | Responder] = ()
        self._task = asyncio.ensure_future(serve(self))

    def stop(self) -> None:
        """Starts a graceful shutdown, or cancels a startup that is still in progress."""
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


def _job_handling(queue: str, group: str | None, handlings: list[Handling]) -> Handling | None:
    """Returns the handler whose failures a dead letter handler handles, if the worker has it.

    Without its group, the subscription would create `default`, whose backlog nobody consumes.
    """
    by_group = {
        one._subscription._options.get("group"): one
        for one in handlings
        if one._subscription.queue == queue and not one._subscription._is_for_dead_letters
    }
    if group or not by_group:
        return by_group.get(group)
    if len(by_group) > 1:
        raise invalid(
            f"the worker handles queue {queue} in several groups; give the dead letter handler a "
            "`group`"
        )
    return by_group.popitem()[1]


def _serve(handler: CallHandler, concurrency: int | None, client: Client) -> Responder:
    return client.service(handler.queue).serve(handler.function, concurrency=concurrency)


@asynccontextmanager
async def _nothing(_: Client) -> AsyncGenerator[None]:
    yield
