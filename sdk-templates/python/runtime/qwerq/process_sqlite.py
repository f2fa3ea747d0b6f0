"""Lets a pool's child query a Django test's in-memory SQLite database.

That database exists only in the test's process, so the child sends its statements there. They run
like those of a handler without a pool, within the transaction of a `TestCase`.
"""

import asyncio
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from contextvars import copy_context
from functools import partial
from itertools import islice
from queue import SimpleQueue
from typing import Any, NamedTuple

from .django_connections import ORM, TURN_TIMEOUT, with_fresh_connections

__all__ = ["STATEMENT", "StatementRunner", "forward_statements"]

STATEMENT = "statement"
"""The method of a child's `Call` that `StatementRunner.run` answers."""

_INTERRUPT_DELAY = 0.5
"""Seconds that a query may keep running after its job has ended."""

_turn = threading.Lock()
"""Held during a statement or transaction. In memory, SQLite fails instead of waiting for a lock."""


class _Result(NamedTuple):
    rows: list[Any]
    description: Any = None
    rowcount: int = -1
    lastrowid: int | None = None


_Statement = tuple[Future[_Result], str, str, tuple[Any, ...]]


class StatementRunner:
    """The thread in the test's process that runs the statements of one job."""

    def __init__(self) -> None:
        self._statements: SimpleQueue[_Statement | None] = SimpleQueue()
        self._context = copy_context()
        self._ended: Future[None] | None = None
        # The driver's connection, while it runs a query.
        self._querying: Any = None
        # The aliases on which the job has a transaction. That of a `TestCase` does not count.
        self._transactions: set[str] = set()

    def run(self, alias: str, method: str, *arguments: Any) -> asyncio.Future[_Result]:
        """Starts one of a cursor's `execute` methods, or a transaction method."""
        if self._ended is None:
            self._ended = _running_future()
            work = partial(self._context.run, self._work, self._ended)
            threading.Thread(target=work, name="qwerq sqlite", daemon=True).start()
        result: Future[_Result] = _running_future()
        self._statements.put((result, alias, method, arguments))
        return asyncio.wrap_future(result)

    async def close(self) -> None:
        """Rolls back any transaction that the job has left open, as after a crash."""
        if self._ended is None:
            return
        self._statements.put(None)
        ended = asyncio.wrap_future(self._ended)
        while not ended.done():
            await asyncio.wait([ended], timeout=_INTERRUPT_DELAY)
            if (driver := self._querying) is not None:
                driver.interrupt()

    def _work(self, ended: Future[None]) -> None:
        try:
            with_fresh_connections(self._serve, sys.modules[ORM].connections)
        finally:
            ended.set_result(None)

    def _serve(self, connections: Any) -> None:
        used: set[str] = set()
        with ExitStack() as turn:
            while (statement := self._statements.get()) is not None:
                result, alias, method, arguments = statement
                used.add(alias)
                try:
                    # This may wait for the transaction of a `TestCase`, so it precedes the turn.
                    connections[alias].ensure_connection()
                    if not self._transactions and _turn.acquire(timeout=TURN_TIMEOUT):
                        turn.callback(_turn.release)
                    result.set_result(self._execute(connections[alias], method, arguments))
                except Exception as error:
                    # Pickling drops the cause, so the child wraps the driver's error again.
                    is_wrapped = isinstance(error, sys.modules[ORM].Error)
                    result.set_exception((error.__cause__ or error) if is_wrapped else error)
                if not self._transactions:
                    turn.close()

            for alias in used:
                with suppress(sys.modules[ORM].Error):
                    connections[alias].rollback()

    def _execute(self, connection: Any, method: str, arguments: tuple[Any, ...]) -> _Result:
        driver = connection.connection
        was_in_transaction = driver.in_transaction
        # Interrupting a write would roll back the transaction of a `TestCase`.
        if method == "execute" and arguments[0].lstrip().upper().startswith(("SELECT", "WITH")):
            self._querying = driver
        try:
            return _call_method(connection, method, arguments)
        finally:
            self._querying = None
            if not driver.in_transaction:
                self._transactions.discard(connection.alias)
            elif not was_in_transaction:
                self._transactions.add(connection.alias)


def _running_future() -> Future[Any]:
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def _call_method(connection: Any, method: str, arguments: tuple[Any, ...]) -> _Result:
    if not method.startswith("execute"):
        getattr(connection, method)(*arguments)
        return _Result([])
    with connection.cursor() as cursor:
        getattr(cursor, method)(*arguments)
        return _Result(cursor.fetchall(), cursor.description, cursor.rowcount, cursor.lastrowid)


def forward_statements(connection: Any, call: Callable[..., Future[Any]]) -> None:
    """Makes a child's connection run its statements in the test's process."""

    def send(method: str, *arguments: Any) -> Any:
        with connection.wrap_database_errors:
            return call(STATEMENT, connection.alias, method, *arguments).result()

    def create_cursor(name: str | None = None) -> _Cursor:
        return _Cursor(send)

    connection.create_cursor = create_cursor
    connection._commit = partial(send, "commit")
    connection._rollback = partial(send, "rollback")
    connection._set_autocommit = partial(send, "set_autocommit")


class _Cursor:
    """A DB-API cursor that receives all rows of a statement at once."""

    def __init__(self, send: Callable[..., _Result]) -> None:
        self._send = send
        self.arraysize = 1
        self._load(_Result([]))

    def _load(self, result: _Result) -> _Cursor:
        rows, self.description, self.rowcount, self.lastrowid = result
        self._rows = iter(rows)
        return self

    def execute(self, sql: str, params: Any = None) -> _Cursor:
        return self._load(self._send("execute", sql, _picklable(params)))

    def executemany(self, sql: str, param_list: Iterable[Any]) -> _Cursor:
        return self._load(self._send("executemany", sql, [_picklable(one) for one in param_list]))

    def executescript(self, script: str) -> _Cursor:
        return self._load(self._send("executescript", script))

    def fetchone(self) -> Any:
        return next(self._rows, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return list(islice(self._rows, self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        return list(self._rows)

    def __iter__(self) -> Iterator[Any]:
        return self._rows

    def close(self) -> None:
        pass


def _picklable(params: Mapping[str, Any] | list[Any] | None) -> Any:
    """Replaces each `memoryview`, as which Django passes a `BinaryField`."""
    if params is None:
        return None
    if isinstance(params, Mapping):
        return dict(zip(params, _picklable(list(params.values())), strict=True))
    return [value.tobytes() if isinstance(value, memoryview) else value for value in params]
