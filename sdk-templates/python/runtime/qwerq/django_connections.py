"""Closes Django's stale database connections around handlers, as Django does around requests.

Django reconnects on the next query. Nothing happens unless the program has loaded Django's ORM.
Under `qwerq.testing`, plain handlers can share the connections of the test's transaction.
"""

import asyncio
import sys
import threading
from collections.abc import Callable, Generator, Iterable
from contextlib import ExitStack, closing, contextmanager
from contextvars import ContextVar
from functools import cache, partial
from typing import Any

from .django_savepoints import nested_connection
from .event_loop import running_loop
from .report import warn

__all__ = [
    "ORM",
    "AsyncConnections",
    "SharedConnections",
    "shared_connections",
    "with_fresh_connections",
]

ORM = "django.db"
"""The module that is loaded in a program that uses Django's ORM."""

TURN_TIMEOUT = 5.0
"""Seconds that a handler waits for a test's connection, whose holder may hang or wait for it."""


def with_fresh_connections(function: Callable[[Any], Any], argument: Any) -> Any:
    """Calls a blocking handler, closing this thread's stale connections before and after."""
    _close_stale(_connections(initialized_only=True))
    try:
        shared = shared_connections.get()
        return function(argument) if shared is None else shared.call(function, argument)
    finally:
        _close_stale(_connections(initialized_only=True))


class SharedConnections:
    """A test's connections. Only through them can a handler see the rows of a `TestCase`."""

    def __init__(self, connections: list[Any]) -> None:
        self._connections = connections
        self._lock = threading.Lock()
        self.is_enabled = True
        """Whether the test has a `StandIn`. A savepoint cannot replace every real transaction."""

    @classmethod
    def of_this_thread(cls) -> SharedConnections:
        """Returns the connections that this thread's blocking code uses."""
        # Django gives a thread other connections while an event loop runs in it.
        loop = running_loop()
        asyncio._set_running_loop(None)
        try:
            return cls(_connections(initialized_only=False))
        finally:
            asyncio._set_running_loop(loop)

    @classmethod
    async def of_test(cls) -> SharedConnections:
        """Returns the connections of the test that runs the current event loop."""
        if _is_configured():
            # Django runs an `async def` test in another thread than its transaction.
            executors = sys.modules["asgiref.sync"].AsyncToSync.executors
            if getattr(executors, "current", None) is not None:
                return cls(await _in_query_thread(_connections)(initialized_only=False))
        return cls.of_this_thread()

    def call(self, function: Callable[[Any], Any], argument: Any) -> Any:
        """Calls a handler in this thread, with the connections that are in a transaction."""
        in_transaction = [one for one in self._connections if one.in_atomic_block]
        if not in_transaction:
            return function(argument)

        own = sys.modules[ORM].connections
        lazy = sys.modules["django.utils.functional"].SimpleLazyObject
        with ExitStack() as stack:
            take_turn = cache(lambda: stack.enter_context(self._turn()))

            def choose(of_test: Any, separate: Any) -> Any:
                if self.is_enabled or _holds_sqlite_lock(of_test):
                    take_turn()
                    chosen = stack.enter_context(closing(nested_connection(of_test)))
                else:
                    chosen = separate
                    stack.push(_explain_failure)
                own[of_test.alias] = chosen
                return chosen

            # A handler that does not use the database never waits for its turn.
            for connection in in_transaction:
                separate = own[connection.alias]
                stack.callback(own.__setitem__, connection.alias, separate)
                own[connection.alias] = lazy(partial(choose, connection, separate))
            return function(argument)

    @contextmanager
    def _turn(self) -> Generator[None]:
        """Excludes other handlers, because the savepoints of concurrent ones would interleave."""
        with ExitStack() as stack:
            if self._lock.acquire(timeout=TURN_TIMEOUT):
                stack.callback(self._lock.release)
            else:
                warn(
                    "two handlers share the test's transaction, because one has held it for "
                    f"{TURN_TIMEOUT:g} s; use `TransactionTestCase` to test concurrent handlers"
                )
            yield


def _holds_sqlite_lock(connection: Any) -> bool:
    """Returns whether a transaction has locked SQLite, so that another connection is of no use."""
    if connection.vendor != "sqlite":
        return False
    try:
        # In every journal mode, this fails once the transaction has read or written.
        connection.connection.execute("PRAGMA wal_checkpoint").close()
    except connection.Database.Error:
        return True
    return False


def _explain_failure(kind: type[BaseException] | None, *_: object) -> None:
    """Adds a hint if a handler outside the test's transaction has not found a row."""
    missing = sys.modules["django.core.exceptions"].ObjectDoesNotExist
    if kind is not None and issubclass(kind, (missing, sys.modules[ORM].IntegrityError)):
        warn(
            "the handler ran outside the test's transaction, and could not see its rows; to share "
            "it, use `testing.SyncStandIn()` or `testing.StandIn()`"
        )


shared_connections: ContextVar[SharedConnections | None] = ContextVar(
    "qwerq connections of a test", default=None
)
"""The connections that plain handlers share with the test. `testing` sets it."""


class AsyncConnections:
    """The connections of the one thread in which Django runs the queries of all async code.

    Concurrent handlers share them, so only a connection that has had an error may be closed.
    """

    def __init__(self) -> None:
        self._all: list[Any] = []

    async def close_broken(self) -> None:
        """Closes the connections that an error has left unusable."""
        if not self._all and _is_configured():
            self._all = await _in_query_thread(_connections)(initialized_only=False)
        broken = [one for one in self._all if one.errors_occurred and one.connection is not None]
        if broken:
            await _in_query_thread(_close_stale)(broken)


def _in_query_thread(function: Callable[..., Any]) -> Any:
    return sys.modules["asgiref.sync"].sync_to_async(function)


def _is_configured() -> bool:
    # Another thread may be in the middle of importing the ORM.
    is_loaded = hasattr(sys.modules.get(ORM), "connections")
    return is_loaded and bool(sys.modules["django.conf"].settings.configured)


def _connections(*, initialized_only: bool) -> list[Any]:
    """Returns the calling thread's connections."""
    if not _is_configured():
        return []
    connections = sys.modules[ORM].connections
    try:
        return list(connections.all(initialized_only=initialized_only))
    except Exception as error:
        warn(f"cannot list Django's database connections: {error}")
        return []


def _close_stale(connections: Iterable[Any]) -> None:
    for connection in connections:
        # Django would close a connection inside a transaction, such as that of a `TestCase`.
        if connection.in_atomic_block:
            continue
        try:
            connection.close_if_unusable_or_obsolete()
        except Exception as error:  # the handler's outcome must not depend on the cleanup
            warn(f"cannot close Django's database connection {connection.alias}: {error}")
