"""The asyncio client, its options, and `connect`."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from contextlib import AbstractContextManager
from types import TracebackType
from typing import Any, Protocol, TypedDict, TypeVar, Unpack, cast, overload

from . import opcode
from .addresses import seeds_of
from .admin import Admin
from .backoff import Reconnect
from .connect import Greeting
from .connection import Connection
from .contract import (
    AnyContract,
    BaseContract,
    BaseResultContract,
    CallContract,
    Contract,
    MessageType,
    ResultContract,
)
from .deadlock import waiting_for
from .durations import Duration, seconds
from .errors import ClosedError, QwerqError, copy_to_raise
from .event_loop import call_soon
from .failure import limited
from .hooks import Hooks
from .identity import presentable, program, token_of_environment
from .lease import ACK, RELEASE, LeaseAction
from .publish_window import Window
from .publisher import Publisher
from .queue import BaseQueue, BaseResultQueue, Queue, ResultQueue
from .request import Work
from .service import Service
from .signals import stop_on_signals
from .tls import Tls
from .type_parameters import Body, Group, Records
from .unawaited import watched
from .version import VERSION

__all__ = ["Client", "ConnectOptions", "Connecting", "connect"]

M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)


class ConnectOptions(TypedDict, total=False):
    """Keyword options of `connect`, `SyncClient` and `Worker`."""

    token: str | None
    """The auth token. Defaults to the environment variable `QWERQ_AUTH_TOKEN`."""
    name: str | None
    """The name that the broker shows for this client.

    Defaults to `OTEL_SERVICE_NAME`, then the project name in pyproject.toml, then the name of the
    main module or script.
    """
    version: str | None
    """The version that the broker shows for this client. Defaults to that in pyproject.toml."""
    wait: Duration
    """How long to keep retrying the first connection while no broker answers.

    By default each address is tried once; a `Worker` retries for 30 s.
    """
    grace: Duration
    """How long `close` waits for messages in progress to be settled. Defaults to 25 s."""
    tls: Tls
    """Enables TLS.

    Pass an `ssl.SSLContext`, or True to trust the CAs in `QWERQ_TLS_CA`, or the system's if that is
    unset. A `qwerqs://` address implies True.
    """
    tls_server_name: str | None
    """The name to verify in the broker's certificate. Defaults to the host of the address."""
    hooks: Sequence[Hooks]
    """Middleware that wraps each publish and handler call. The first hook is the outermost."""
    reconnect: Reconnect
    """The reconnect policy.

    By default the client retries forever, at least once a second while the broker is down. With a
    policy, the delays grow to its `longest`.
    """
    publish_window: int
    """The maximum number of unconfirmed messages; further publishes wait. Defaults to 1,024."""
    publish_window_bytes: int
    """The maximum total payload size of unconfirmed messages. Defaults to 16 MiB."""
    heartbeat: Duration | None
    """The heartbeat interval. Defaults to the broker's (10 s), and cannot be longer."""
    connect_timeout: Duration
    """The timeout of each connection attempt. Defaults to 5 s."""
    max_lease: Duration
    """How long after delivery the client stops renewing a message's lease.

    The message then returns to the queue. Defaults to 12 hours.
    """


class _Closable(Protocol):
    async def close(self) -> None: ...


class Connecting[C: _Closable]:
    """A pending connection, returned by `connect`.

    Use it with `async with` to close the client automatically, or await it and call `close`
    yourself.
    """

    def __init__(self, connect: Callable[[], Awaitable[C]]) -> None:
        self._connect = connect
        self._client: C | None = None

    def __await__(self) -> Generator[Any, None, C]:
        return self._connect().__await__()

    async def __aenter__(self) -> C:
        self._client = await self
        return self._client

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._client is not None:
            await self._client.close()


class Client:
    """An asyncio connection to a broker that reconnects automatically.

    Create it with `connect`, and close it before the program exits. Using it from another event
    loop raises `RuntimeError`; threads can share a `SyncClient` instead.
    """

    admin: Admin
    """Administration of queues and consumer groups."""

    def __init__(self, address: str | Iterable[str], options: ConnectOptions) -> None:
        """Internal; use `connect`."""
        if unknown := options.keys() - ConnectOptions.__annotations__.keys():
            raise TypeError(f"unknown client option: {', '.join(sorted(unknown))}")
        seeds = seeds_of(address)
        who = program()
        token, heartbeat, tls = options.get("token"), options.get("heartbeat"), options.get("tls")
        greeting = Greeting(
            token=token_of_environment() if token is None else token,
            name=presentable(options.get("name") or who.name),
            version=presentable(options.get("version") or who.version or VERSION),
            application="" if options.get("name") else presentable(who.application),
            connect_timeout=seconds(options.get("connect_timeout", 5.0)),
            heartbeat=None if heartbeat is None else seconds(heartbeat),
            tls=True if seeds.tls and not tls else tls,
            tls_server_name=options.get("tls_server_name"),
        )
        work = Work(
            Window(
                options.get("publish_window", 1024), options.get("publish_window_bytes", 16 << 20)
            ),
            max_lease=seconds(options.get("max_lease", 12 * 60 * 60.0)),
        )
        self._connection = Connection(
            work,
            seeds.addresses,
            greeting,
            options.get("reconnect"),
            wait=seconds(options.get("wait", 0.0)),
            grace=seconds(options.get("grace", 25.0)),
        )
        self._hooks = list(options.get("hooks", ()))
        self._publisher = Publisher(self._connection, self._hooks)
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._last_number = 0
        self.admin = Admin(self._connection)

    @property
    def state(self) -> str:
        """The connection state: `connected`, `reconnecting` (requests wait) or `closed`."""
        return self._connection.state

    @overload
    def queue(self, queue: str) -> ResultQueue[bytes, bytes]: ...
    @overload
    def queue[M: MessageType, R: MessageType](
        self, queue: ResultContract[M, R]
    ) -> ResultQueue[M, R]: ...
    @overload
    def queue[M: MessageType](self, queue: Contract[M]) -> Queue[M]: ...
    @overload
    def queue(
        self, queue: BaseResultContract[M, R, Group, Body, Records]
    ) -> BaseResultQueue[M, R, Group, Body, Records]: ...
    @overload
    def queue(
        self, queue: BaseContract[M, Group, Body, Records]
    ) -> BaseQueue[M, Group, Body, Records]: ...
    def queue(self, queue: str | AnyContract) -> BaseQueue[Any, Any, Any, Any]:
        """Returns a handle for publishing to and consuming from a queue.

        Pass a generated contract for typed messages, or a queue name for raw bytes. This does not
        contact the broker.
        """
        has_results = issubclass(type(queue), (str, ResultContract))
        return cast("Queue[Any]", ResultQueue(self, queue)) if has_results else Queue(self, queue)

    @overload
    def service(self, queue: str) -> Service[bytes, bytes]: ...
    @overload
    def service[M: MessageType, R: MessageType](
        self, queue: CallContract[M, R]
    ) -> Service[M, R]: ...
    def service(self, queue: str | CallContract[Any, Any]) -> Service[Any, Any]:
        """Returns a handle for calling or serving a request/reply queue.

        Pass a generated contract for typed messages, or a queue name for raw bytes.
        """
        return Service(self, queue)

    @watched
    async def ack_leases(self, *ids: bytes) -> list[QwerqError | None]:
        """Acknowledges messages by lease ID, and waits until the acks are durable.

        Use it for leases from `Queue.fetch(detached=True)`. Returns one entry per ID: None on
        success, otherwise the error. Raises `ClosedError` if the client is not connected.
        """
        return await self._settle_leases(ACK, ids)

    @watched
    async def release_leases(self, *ids: bytes) -> list[QwerqError | None]:
        """Like `ack_leases`, but requeues the messages without using up an attempt."""
        return await self._settle_leases(RELEASE, ids)

    @watched
    async def reject_leases(self, reason: str, *ids: bytes) -> list[QwerqError | None]:
        """Like `ack_leases`, but rejects the messages with `reason`."""
        return await self._settle_leases(LeaseAction(opcode.REJECT, limited(reason)), ids)

    async def _settle_leases(
        self, action: LeaseAction, ids: Sequence[bytes]
    ) -> list[QwerqError | None]:
        if self._connection.closed is not None:
            raise copy_to_raise(self._connection.closed)
        self._connection.check_loop()
        session = self._connection.session
        if session is None:
            raise ClosedError()
        waiters = [session.leases.send_confirmed(action, id) for id in ids]
        session.leases.settled_by_id(ids)
        results = await asyncio.gather(*waiters, return_exceptions=True)
        return [result if isinstance(result, QwerqError) else None for result in results]

    def close_on_signals(self) -> Callable[[], None]:
        """Closes the client gracefully on SIGTERM or Ctrl-C.

        Consume loops end and running handlers finish. A second signal exits the process
        immediately, except for a SIGTERM within one second of the first signal.

        Returns a function that restores the previous signal handlers. Raises `RuntimeError` outside
        the main thread.
        """
        return stop_on_signals(self._begin_close)

    def _begin_close(self) -> None:
        """`close` without waiting. Any thread and a signal handler may call this."""
        self._connection.halt()
        call_soon(self._loop, self._connection.begin_close)

    @watched
    async def close(self) -> None:
        """Shuts the client down gracefully.

        Stops receiving messages and calls, and releases prefetched messages. Then waits up to
        `grace` (25 s by default) for messages in progress to be settled; the rest use up an attempt
        and are redelivered. Finally sends pending publishes and acks and waits for confirmation,
        giving up if the broker is silent for 5 s.

        Raises `DisconnectedError` if a publish or ack may not have reached the broker. It also
        raises the error of a submitted message that neither its receipt nor a handler's attempt has
        reported.
        """
        await self._connection.close()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    def _waiting_for(self, queue: str) -> AbstractContextManager[str]:
        """See `deadlock.waiting_for`. A pool's child forwards this to its worker."""
        return waiting_for(queue)

    def _next_number(self) -> int:
        self._last_number += 1
        return self._last_number


def connect(address: str | Iterable[str], **options: Unpack[ConnectOptions]) -> Connecting[Client]:
    """Connects to a broker, or to the leader of a cluster.

    `address` is `host:port`, or several nodes such as `a:9876,b:9876`. The client tries them in
    random order and follows redirects to the leader. During an election it retries for 10 s. See
    `ConnectOptions` for the options.

    Raises `ConnectError` if no broker answers within `wait`, and `RefusedError` if the address is
    invalid or the broker refuses the token.

    Example::

        async with qwerq.connect("localhost:9876") as client:
            await client.queue("emails").publish(b"hello")
    """

    async def make() -> Client:
        client = Client(address, options)
        await client._connection.connect()
        return client

    return Connecting(make)
