"""The blocking client, for programs without an event loop: scripts, Django, notebooks.

It runs the asyncio client in a background thread and behaves the same way. As an optimization, a
single publisher writes to the socket from its own thread; see `borrowed_socket`.
"""

import os
import weakref
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from functools import wraps
from types import TracebackType
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    Self,
    TypeVar,
    Unpack,
    cast,
    overload,
)
from uuid import UUID

from .admin import Admin
from .background import Background, Borrowed
from .client import Client, ConnectOptions
from .contract import (
    AnyContract,
    BaseContract,
    BaseResultContract,
    CallContract,
    Contract,
    MessageType,
    ResultContract,
)
from .controls import QueueCounts
from .dead_letters import DeadLetter, DeadLetterFilter, Redriven
from .delivery import Message
from .durations import Duration
from .errors import ClosedError
from .event_loop import call_soon
from .handling import HandlerOptions
from .message_id import MessageId
from .publish import Published, PublishedParts, PublishOptions
from .queue import BatchItem, Queue, ResultQueue
from .schedules import Schedule, ScheduleOptions
from .service import CALL_TIMEOUT, Service
from .signals import is_in_signal_handler, stop_on_signals
from .status import Status
from .subscription import StartAt, SubscriptionOptions
from .type_parameters import Body, Group, KeepsRecords, Records

__all__ = [
    "BaseSyncQueue",
    "BaseSyncResultQueue",
    "SyncAdmin",
    "SyncClient",
    "SyncQueue",
    "SyncQueues",
    "SyncResultQueue",
    "SyncService",
]

M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)
T = TypeVar("T")
O = TypeVar("O")  # noqa: E741


class SyncClient:
    """A blocking, thread-safe connection to a broker.

    It takes the same options as `qwerq.connect`. A forked child opens its own connection on first
    use.

    Example::

        with qwerq.SyncClient("localhost:9876") as blocking:
            blocking.queue("emails").publish(b"hello")
    """

    def __init__(
        self,
        address: str | Iterable[str] | Client = "localhost:9876",
        **options: Unpack[ConnectOptions],
    ) -> None:
        """Connects to the broker, raising the same errors as `qwerq.connect`.

        Given a `Client` instead of an address, such as `worker.client` in a non-async handler, it
        shares that connection and never closes it.
        """
        self._address = address if isinstance(address, (str, Client)) else list(address)
        self._options = options
        # By process id. After a fork the thread and the connection are the parent's, and the child
        # must neither use nor free them.
        self._backgrounds: dict[int, Background] = {}
        self._is_closed = False
        if isinstance(address, Client):
            if options:
                raise TypeError(
                    "options cannot be set on an existing client; leave out "
                    f"{', '.join(sorted(options))}"
                )
            self._backgrounds[address._process] = Borrowed(address)
            return
        try:
            self._background().run(_nothing)
        except BaseException:
            _drop(self._backgrounds)
            raise
        weakref.finalize(self, _drop, self._backgrounds).atexit = False

    def _background(self) -> Background:
        """Returns this process's background thread. If threads race to start it, one wins."""
        process = os.getpid()
        background = self._backgrounds.get(process)
        if background is None:
            if self._is_closed:
                raise ClosedError()
            if isinstance(self._address, Client):
                raise RuntimeError(
                    "the client belongs to the parent process; connect by an address after a fork"
                )
            started = Background(self._address, self._options)
            background = self._backgrounds.setdefault(process, started)
            if background is not started:
                started.drop()
        return background

    def run[T](self, act: Callable[[Client], Awaitable[T]]) -> T:
        """Runs `act` with the underlying asyncio client, and blocks until it returns."""
        return self._background().run(act)

    @property
    def state(self) -> str:
        """The connection state: `connected`, `reconnecting` (requests wait) or `closed`."""
        background = self._backgrounds.get(os.getpid())
        if background is not None and background.client is not None:
            return background.client.state
        return "closed" if self._is_closed else "reconnecting"

    @property
    def admin(self) -> SyncAdmin:
        """Administration of queues and consumer groups."""
        return SyncAdmin(self)

    @overload
    def queue(self, queue: str) -> SyncResultQueue[bytes, bytes]: ...
    @overload
    def queue[M: MessageType, R: MessageType](
        self, queue: ResultContract[M, R]
    ) -> SyncResultQueue[M, R]: ...
    @overload
    def queue[M: MessageType](self, queue: Contract[M]) -> SyncQueue[M]: ...
    @overload
    def queue(
        self, queue: BaseResultContract[M, R, Group, Body, Records]
    ) -> BaseSyncResultQueue[M, R, Group, Body, Records]: ...
    @overload
    def queue(
        self, queue: BaseContract[M, Group, Body, Records]
    ) -> BaseSyncQueue[M, Group, Body, Records]: ...
    def queue(self, queue: str | AnyContract) -> BaseSyncQueue[Any, Any, Any, Any]:
        """Returns a blocking queue handle; see `Client.queue`."""
        has_results = issubclass(type(queue), (str, ResultContract))
        return (
            cast("SyncQueue[Any]", SyncResultQueue(self, queue))
            if has_results
            else SyncQueue(self, queue)
        )

    @overload
    def service(self, queue: str) -> SyncService[bytes, bytes]: ...
    @overload
    def service[M: MessageType, R: MessageType](
        self, queue: CallContract[M, R]
    ) -> SyncService[M, R]: ...
    def service(self, queue: str | CallContract[Any, Any]) -> SyncService[Any, Any]:
        """Returns a blocking request/reply handle; see `Client.service`."""
        return SyncService(self, queue)

    def close_on_signals(self) -> Callable[[], None]:
        """Closes the client gracefully on SIGTERM or Ctrl-C; see `Client.close_on_signals`."""
        return stop_on_signals(self._begin_close)

    def _begin_close(self) -> Background | None:
        self._is_closed = True
        background = self._backgrounds.get(os.getpid())
        if background is not None:
            background.begin_close()
        return background

    def close(self) -> None:
        """Shuts the client down gracefully; see `Client.close`.

        In a signal handler it returns immediately if a message is unsettled, because the
        interrupted code must settle it. The wait then happens at the end of the `with` block, or at
        exit.
        """
        background = self._begin_close()
        if background is not None and not (background.is_busy and is_in_signal_handler()):
            background.wait_until_closed()

    def __enter__(self) -> SyncClient:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


async def _nothing(_: Client) -> None:
    """For a call that only connects."""


def _drop(backgrounds: dict[int, Background]) -> None:
    """Closes the connection of a garbage collected client."""
    background = backgrounds.get(os.getpid())
    if background is not None:
        background.drop()


def _blocking[**P, T](
    method: Callable[Concatenate[Admin, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncAdmin, P], T]:
    @wraps(method)
    def call(self: SyncAdmin, /, *arguments: P.args, **named: P.kwargs) -> T:
        return self._client.run(lambda client: method(client.admin, *arguments, **named))

    return call


class SyncAdmin:
    """The blocking version of `Admin`."""

    def __init__(self, client: SyncClient) -> None:
        """Internal; use `SyncClient.admin`."""
        self._client = client

    create_queue = _blocking(Admin.create_queue)
    delete_queue = _blocking(Admin.delete_queue)
    purge_queue = _blocking(Admin.purge_queue)
    queue_info = _blocking(Admin.queue_info)
    create_group = _blocking(Admin.create_group)
    seek = _blocking(Admin.seek)
    ack_through = _blocking(Admin.ack_through)
    peek = _blocking(Admin.peek)


class BaseSyncQueue(Generic[T, Group, Body, Records]):  # noqa: UP046
    """The blocking version of `BaseQueue`."""

    def __init__(self, client: SyncClient, queue: str | AnyContract) -> None:
        """Internal; use `SyncClient.queue`."""
        self._client = client
        self._queue = queue

    def _on(self, client: Client) -> Queue[Any]:
        return Queue(client, self._queue)

    def named(self, name: str) -> Self:
        """Returns a handle with the same contract for the queue called `name`."""
        queue = name if isinstance(self._queue, str) else self._queue.named(name)
        return type(self)(self._client, queue)

    def create_named(self, name: str, *, groups: bool = True) -> None:
        """Creates queue `name` like this queue; see `Queue.create_named`."""
        self._client.run(lambda client: self._on(client).create_named(name, groups=groups))

    def publish(
        self, message: T, *, timeout: Duration | None = None, **options: Unpack[PublishOptions]
    ) -> Published:
        """Publishes a message and blocks until it is durable; see `Queue.publish`."""
        return self._client._background().publish(self._on, message, timeout, options)

    def publish_all(
        self,
        messages: Iterable[BatchItem[T]],
        *,
        timeout: Duration | None = None,
        **options: Unpack[PublishOptions],
    ) -> list[Published]:
        """Publishes several messages and waits until all are durable.

        If some fail, the others are still stored, and this raises `BatchError` with the result of
        each message.
        """
        # The iterable may block, so consume it outside the event loop.
        messages = list(messages)
        return self._client._background().run(
            lambda client: self._on(client).publish_all(messages, timeout=timeout, **options),
            timeout,
        )

    def publish_atomic(
        self, messages: Iterable[BatchItem[T]], **options: Unpack[PublishOptions]
    ) -> list[Published]:
        """Publishes several messages so that either all or none are stored.

        They must fit in one frame. Raises the error of the message that caused the refusal.
        """
        messages = list(messages)
        return self._client.run(lambda client: self._on(client).publish_atomic(messages, **options))

    def publish_parts[F](
        self,
        messages: Iterable[BatchItem[T]],
        queue: BaseSyncQueue[F, Any, Any, Any],
        message: F,
        *,
        deadline: Duration,
        group: Group | None = None,
        accept_failures: bool = False,
        require_success: bool = True,
        timeout: Duration | None = None,
        **options: Unpack[PublishOptions],
    ) -> PublishedParts:
        """Publishes parts and a fan-in message that waits for them; see `Queue.publish_parts`."""
        messages = list(messages)
        return self._client._background().run(
            lambda client: self._on(client).publish_parts(
                messages,
                queue._on(client),
                message,
                deadline=deadline,
                group=group,
                accept_failures=accept_failures,
                require_success=require_success,
                timeout=timeout,
                **options,
            ),
            timeout,
        )

    def status(self, id: MessageId | UUID | str, *, group: Group | None = None) -> Status[object]:
        """Returns the status of the newest message with this ID; see `Queue.status`."""
        return self._client.run(lambda client: self._on(client).status(id, group=group))

    def wait(
        self: BaseSyncQueue[T, Group, Body, KeepsRecords],
        id: MessageId | UUID | str,
        timeout: Duration,
        *,
        group: Group | None = None,
    ) -> object:
        """Waits until the message is acknowledged, and returns its result if it has one."""
        return self._client._background().run(
            lambda client: self._on(client).wait(id, timeout, group=group), timeout
        )

    def cancel(self, delay_key: str) -> bool:
        """Cancels the delayed message that has `delay_key`, and returns whether it existed."""
        return self._client.run(lambda client: self._on(client).cancel(delay_key))

    def cancel_by_id(self, id: MessageId | UUID | str) -> bool:
        """Cancels the delayed message that has this ID, and returns whether it existed."""
        return self._client.run(lambda client: self._on(client).cancel_by_id(id))

    def consume(
        self, *, group: Group | None = None, **options: Unpack[SubscriptionOptions]
    ) -> Iterator[Message[Body]]:
        """Yields messages until the client is closed.

        Settle each with `ack`, `nack`, `reject` or `release`. `ack_confirmed`, `reject_confirmed`
        and `extend` block until the broker replies.
        """

        async def begin(client: Client) -> AsyncIterator[Message[Body]]:
            return aiter_of(self._on(client).consume(group=group, **options))

        # Hold the only reference in a list, so that the iterator is finalized in the event loop's
        # thread.
        background = self._client._background()
        loop = [background.run(begin)]
        try:
            while (message := background.run(lambda _: following(loop[0]))) is not None:
                yield message
                del message
        except ClosedError:
            pass  # it was closed while the program had the last message
        finally:
            if self._client._backgrounds.get(os.getpid()) is background:
                call_soon(background.loop, loop.clear)

    def fetch(
        self,
        limit: int = 1,
        *,
        wait: Duration = 0,
        group: Group | None = None,
        visibility_timeout: Duration | None = None,
        start_at: StartAt | None = None,
        reads: Sequence[str] | None = None,
    ) -> list[Message[Body]]:
        """Pulls up to `limit` messages, waiting up to `wait` for the first."""
        return self._client.run(
            lambda client: self._on(client).fetch(
                limit,
                wait=wait,
                group=group,
                visibility_timeout=visibility_timeout,
                start_at=start_at,
                reads=reads,
            )
        )

    def dead_letters(self, **chosen: Unpack[DeadLetterFilter]) -> list[DeadLetter[T]]:
        """Returns the matching dead letters, oldest first."""

        async def listed(client: Client) -> list[DeadLetter[T]]:
            return [letter async for letter in self._on(client).dead_letters(**chosen)]

        return self._client.run(listed)

    def redrive(self, **chosen: Unpack[DeadLetterFilter]) -> Redriven:
        """Requeues matching dead letters for their original groups and resets their attempts."""
        return self._client.run(lambda client: self._on(client).redrive(**chosen))

    def pause(
        self,
        *,
        group: Group | None = None,
        lane: str | None = None,
        duration: Duration | None = None,
    ) -> None:
        """Stops deliveries from the queue, or from one group or lane; see `Queue.pause`."""
        self._client.run(
            lambda client: self._on(client).pause(group=group, lane=lane, duration=duration)
        )

    def resume(self, *, group: Group | None = None, lane: str | None = None) -> None:
        """Ends the pause that has the same `group` and `lane`, if there is one."""
        self._client.run(lambda client: self._on(client).resume(group=group, lane=lane))

    def counts(self) -> QueueCounts:
        """Returns the number of messages in each state, and whether the queue is paused."""
        return self._client.run(lambda client: self._on(client).counts())

    def upsert_schedule(
        self, name: str, body: T, **options: Unpack[ScheduleOptions]
    ) -> Schedule[T]:
        """Creates or replaces a schedule that publishes `body`; see `Queue.upsert_schedule`."""
        return self._client.run(
            lambda client: self._on(client).upsert_schedule(name, body, **options)
        )

    def schedules(self) -> list[Schedule[T]]:
        """Returns the queue's schedules, ordered by name."""
        return self._client.run(lambda client: self._on(client).schedules())

    def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule, and returns whether it existed."""
        return self._client.run(lambda client: self._on(client).delete_schedule(name))


class SyncQueue[T](BaseSyncQueue[T, str, T, KeepsRecords]):
    """The blocking version of `Queue`, with the same options and errors."""


class BaseSyncResultQueue(
    BaseSyncQueue[T, Group, Body, Records],
    Generic[T, O, Group, Body, Records],  # noqa: UP046
):
    """A `SyncResultQueue` with the further type parameters of a strict output."""

    if TYPE_CHECKING:

        def status(self, id: MessageId | UUID | str, *, group: Group | None = None) -> Status[O]:
            """Like `Queue.status`, with a typed result."""
            ...

        def wait(
            self: BaseSyncResultQueue[T, O, Group, Body, KeepsRecords],
            id: MessageId | UUID | str,
            timeout: Duration,
            *,
            group: Group | None = None,
        ) -> O | None:
            """Like `Queue.wait`, with a typed result."""
            ...

    def process(
        self,
        handler: Callable[[Message[Body]], O | None],
        *,
        timeout: Duration | None = None,
        group: Group | None = None,
        **options: Unpack[HandlerOptions],
    ) -> None:
        """Runs `handler` for each message in a thread pool, blocking until the client is closed.

        Its return value is stored as the message's result.
        """
        try:
            self._client.run(
                lambda client: (
                    ResultQueue[Body, O](client, self._queue)
                    .process(handler, group=group, timeout=timeout, **options)
                    .wait()
                )
            )
        except ClosedError:
            pass  # that is how it ends


class SyncResultQueue[T, O](BaseSyncResultQueue[T, O, str, T, KeepsRecords], SyncQueue[T]):
    """A queue whose handlers return results of type `O`. See `ResultQueue`."""


def aiter_of(iterable: Any) -> AsyncIterator[Any]:
    """`aiter`, typed."""
    result: AsyncIterator[Any] = iterable.__aiter__()
    return result


async def following[T](loop: AsyncIterator[T]) -> T | None:
    """Returns the next item, or None at the end."""
    try:
        return await loop.__anext__()
    except StopAsyncIteration:
        return None


class SyncService[I, O]:
    """The blocking version of `Service`, for making calls."""

    def __init__(self, client: SyncClient, queue: str | CallContract[Any, Any]) -> None:
        """Internal; use `SyncClient.service`."""
        self._client = client
        self._queue = queue

    def _on(self, client: Client) -> Service[I, O]:
        return Service(client, self._queue)

    def named(self, name: str) -> SyncService[I, O]:
        """Returns a handle with the same contract that calls the queue called `name`."""
        queue = name if isinstance(self._queue, str) else self._queue.named(name)
        return SyncService(self._client, queue)

    def create_named(self, name: str) -> None:
        """Creates queue `name` with this method's contract; see `Service.create_named`."""
        self._client.run(lambda client: self._on(client).create_named(name))

    def __call__(
        self,
        request: I,
        *,
        timeout: Duration = CALL_TIMEOUT,
        headers: Mapping[str, str] | None = None,
    ) -> O:
        """Sends a request to a responder and returns its reply.

        `timeout` defaults to 30 s. Raises `UnavailableError` (`no-responders`, `responder-lost`,
        `overloaded` or `timeout`), or the error that the responder sent.
        """
        return self._client._background().run(
            lambda client: self._on(client)(request, timeout=timeout, headers=headers), timeout
        )

    call = __call__


class SyncQueues:
    """A blocking connection whose generated subclass has a typed attribute for each queue."""

    def __init__(self, client: SyncClient) -> None:
        self.client = client
        """The underlying client, for administration and for accessing queues by name."""

    @classmethod
    def connect(
        cls,
        address: str | Iterable[str] | Client = "localhost:9876",
        **options: Unpack[ConnectOptions],
    ) -> Self:
        """Connects to a broker. In a non-async handler, pass `worker.client` as the address."""
        return cls(SyncClient(address, **options))

    def close(self) -> None:
        """Closes the client; see `Client.close`."""
        self.client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()
