"""The client: a handle to one connection that comes back by itself. What it carries is for `queue`
and `service`.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypedDict, TypeVar, cast, overload

from . import opcode
from .addresses import seeds_of
from .admin import Admin
from .backoff import Reconnect
from .connect import Greeting
from .connection import Connection
from .contract import CallContract, Contract, MessageType, ResultContract
from .durations import Duration, seconds
from .errors import ClosedError, QwerqError
from .event_loop import call_soon
from .failure import limited
from .hooks import Hooks
from .identity import presentable, program, token_of_environment
from .lease import ACK, RELEASE, Say
from .publish_window import Window
from .publisher import Publisher
from .queue import Queue, ResultQueue
from .request import Work
from .service import Service
from .signals import stop_on_signals
from .tls import Tls
from .unawaited import watched
from .version import VERSION

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["Client", "ConnectOptions", "Connecting", "connect"]

M = TypeVar("M", bound=MessageType)
R = TypeVar("R", bound=MessageType)


class ConnectOptions(TypedDict, total=False):
    """Settings of a client."""

    token: str | None
    """The broker's auth token. Default: what the variable QWERQ_AUTH_TOKEN says."""
    name: str | None
    """The name that the broker shows for this client. Default: OTEL_SERVICE_NAME, or what
    pyproject.toml or the program's file is called.
    """
    version: str | None
    """The version that the broker shows for this client. Default: that of pyproject.toml."""
    wait: Duration
    """How long the first connection waits while no broker answers. Default: every address is tried
    once; a worker waits 30 s.
    """
    grace: Duration
    """How long `close` waits for handlers and loops to finish what they have begun. Default: 25 s.
    """
    tls: Tls
    """An `ssl.SSLContext`, or True for that of the environment, as an address that begins with
    qwerqs:// has it.
    """
    tls_server_name: str | None
    """The name that the broker's certificate has, if clients reach it by another one."""
    hooks: Sequence[Hooks]
    """Around each publish and each handler; the first one is the outermost."""
    reconnect: Reconnect
    """What to do when the connection is lost. Default: come back for ever, first within 0.1 s,
    later within 10 s.
    """
    publish_window: int
    """Messages that may be published and not yet acknowledged; beyond it publishers wait. Default:
    1,024.
    """
    publish_window_bytes: int
    """Payload bytes that may be published and not yet acknowledged. Default: 16 MiB."""
    heartbeat: Duration | None
    """How often this side says something at least. Default, and at most: what the broker says (10
    s).
    """
    connect_timeout: Duration
    """How long one attempt to connect may take. Default: 5 s."""
    max_lease: Duration
    """How long a lease is renewed at most, from its delivery; then the message goes back to the
    queue. Default: 12 h.
    """


class _Closable(Protocol):
    async def close(self) -> None: ...


C = TypeVar("C", bound=_Closable)


class Connecting(Generic[C]):
    """A connection to be: `async with connect(..) as client`, which closes it, or
    `client = await connect(..)`.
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
    """A connection to a broker. Close it. It belongs to the event loop that it was connected in."""

    admin: Admin
    """Queues, groups and positions."""

    def __init__(self, address: str | Iterable[str], options: ConnectOptions) -> None:
        """For `connect`."""
        if unknown := options.keys() - ConnectOptions.__annotations__.keys():
            raise TypeError(f"no such option of a client: {', '.join(sorted(unknown))}")
        seeds = seeds_of(address)
        who = program()
        token, heartbeat, tls = options.get("token"), options.get("heartbeat"), options.get("tls")
        greeting = Greeting(
            token=token_of_environment() if token is None else token,
            name=presentable(options.get("name") or who.name),
            version=presentable(options.get("version") or who.version or VERSION),
            connect_timeout=seconds(options.get("connect_timeout", 5.0)),
            heartbeat=None if heartbeat is None else seconds(heartbeat),
            tls=True if seeds.tls and not tls else tls,
            tls_server_name=options.get("tls_server_name"),
        )
        work = Work(
            Window(
                options.get("publish_window", 1024), options.get("publish_window_bytes", 16 << 20)
            )
        )
        self._connection = Connection(
            work,
            seeds.addresses,
            greeting,
            options.get("reconnect") or Reconnect(),
            wait=seconds(options.get("wait", 0.0)),
            grace=seconds(options.get("grace", 25.0)),
            max_lease=seconds(options.get("max_lease", 12 * 60 * 60.0)),
        )
        self._hooks = list(options.get("hooks", ()))
        self._publisher = Publisher(self._connection, self._hooks)
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._last_number = 0
        self.admin = Admin(self._connection)

    @property
    def state(self) -> str:
        """`connected`, `reconnecting` (work waits) or `closed`."""
        return self._connection.state

    @overload
    def queue(self, queue: str) -> ResultQueue[bytes, bytes]: ...
    @overload
    def queue(self, queue: ResultContract[M, R]) -> ResultQueue[M, R]: ...
    @overload
    def queue(self, queue: Contract[M]) -> Queue[M]: ...
    def queue(self, queue: str | Contract[Any]) -> Queue[Any]:
        """The queue with that name, whose messages are bytes, or the one that a contract of
        generated code names.
        """
        has_results = issubclass(type(queue), (str, ResultContract))
        return cast("Queue[Any]", ResultQueue(self, queue)) if has_results else Queue(self, queue)

    @overload
    def service(self, queue: str) -> Service[bytes, bytes]: ...
    @overload
    def service(self, queue: CallContract[M, R]) -> Service[M, R]: ...
    def service(self, queue: str | CallContract[Any, Any]) -> Service[Any, Any]:
        """The queue with that name to call or to serve, or the one that a contract of generated
        code names.
        """
        return Service(self, queue)

    @watched
    async def ack_leases(self, *ids: bytes) -> list[QwerqError | None]:
        """Acknowledges leases by their ids, such as detached ones, and waits until that is durable;
        one result each, None when it went well.
        """
        return await self._settle_leases(ACK, ids)

    @watched
    async def release_leases(self, *ids: bytes) -> list[QwerqError | None]:
        """Gives messages back by their leases' ids, without counting an attempt; one result each."""
        return await self._settle_leases(RELEASE, ids)

    @watched
    async def reject_leases(self, reason: str, *ids: bytes) -> list[QwerqError | None]:
        """Rejects messages by their leases' ids; one result each."""
        return await self._settle_leases(Say(opcode.REJECT, limited(reason)), ids)

    async def _settle_leases(self, say: Say, ids: Sequence[bytes]) -> list[QwerqError | None]:
        if self._connection.closed is not None:
            raise self._connection.closed
        self._connection.check_loop()
        session = self._connection.session
        if session is None:
            raise ClosedError()
        waiters = [session.leases.say_confirmed(say, id) for id in ids]
        session.leases.settled_by_id(ids)
        results = await asyncio.gather(*waiters, return_exceptions=True)
        return [result if isinstance(result, QwerqError) else None for result in results]

    def close_on_signals(self) -> Callable[[], None]:
        """Closes the client at SIGTERM and Ctrl-C: loops end, handlers finish. What it gives takes
        the signals back.

        Another signal ends the program at once; two SIGTERM within a second are one.
        """
        return stop_on_signals(self._begin_close)

    def _begin_close(self) -> None:
        """`close` without waiting. Any thread and a signal handler may call this."""
        self._connection.halt()
        call_soon(self._loop, self._connection.begin_close)

    @watched
    async def close(self) -> None:
        """Takes no further messages and calls, and gives those back that nobody had taken.

        Waits until the program has settled what it had taken, 25 s at most (`grace`); what is still
        unsettled then costs an attempt and is delivered again. Then it sends what waits, has it
        confirmed, 5 s at most if the broker answers nothing, and closes the connection. Raises
        DisconnectedError when something may not have arrived.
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

    def _next_number(self) -> int:
        self._last_number += 1
        return self._last_number


def connect(address: str | Iterable[str], **options: Unpack[ConnectOptions]) -> Connecting[Client]:
    """Connects to the broker at `host:port`, or to the leader of a cluster by some of its nodes,
    `a:9876,b:9876,c:9876`.

    Tries each address once, in random order, and goes to the leader that a node names; while a
    cluster has no leader it keeps trying for ten seconds. Raises ConnectError when no broker
    answers within `wait`, RefusedError when one does but refuses the token.
    """

    async def make() -> Client:
        client = Client(address, options)
        await client._connection.connect()
        return client

    return Connecting(make)
