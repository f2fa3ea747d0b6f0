"""Lets a pool's child query a Django test's in-memory SQLite database.

That database exists only in the test's process, so the child sends its statements there. They run
like those of a handler without a pool, within the transaction of a `TestCase`.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from itertools import islice
from queue import SimpleQueue
from typing import Any, NamedTuple

from .django_connections import ORM, with_fresh_connections

__all__ = ["STATEMENT", "StatementRunner", "forward_statements"]

STATEMENT = "statement"
"""The method of a child's `Call` that `StatementRunner.run` answers."""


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

    def run(self, alias: str, method: str, *arguments: Any) -> asyncio.Future[_Result]:
        """Starts a cursor's `execute` or `executemany`, or a transaction method."""
        if self._ended is None:
            self._ended = _running_future()
            work = partial(self._context.run, self._work, self._ended)
            threading.Thread(target=work, name="qwerq sqlite", daemon=True).start()
        result: Future[_Result] = _running_future()
        self._statements.put((result, alias, method, arguments))
        return asyncio.wrap_future(result)

    async def close(self) -> None:
        """Rolls back any transaction that the job has left open, as after a crash."""
        if self._ended is not None:
            self._statements.put(None)
            await asyncio.wrap_future(self._ended)

    def _work(self, ended: Future[None]) -> None:
        try:
            with_fresh_connections(self._serve, sys.modules[ORM].connections)
        finally:
            ended.set_result(None)

    def _serve(self, connections: Any) -> None:
        used: set[str] = set()
        while (statement := self._statements.get()) is not None:
            result, alias, method, arguments = statement
            used.add(alias)
            try:
                result.set_result(_execute(connections[alias], method, arguments))
            except Exception as error:
                result.set_exception(error)

        for alias in used:
            with suppress(sys.modules[ORM].Error):
                connections[alias].rollback()


def _running_future() -> Future[Any]:
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def _execute(connection: Any, method: str, arguments: tuple[Any, ...]) -> _Result:
    if not method.startswith("execute"):
        getattr(connection, method)(*arguments)
        return _Result([])
    with connection.cursor() as cursor:
        getattr(cursor, method)(*arguments)
        return _Result(cursor.fetchall(), cursor.description, cursor.rowcount, cursor.lastrowid)


def forward_statements(connection: Any, call: Callable[..., Future[Any]]) -> None:
    """Makes a child's connection run its statements in the test's process."""

    def send(method: str, *arguments: Any) -> Any:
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
        self._load(_Result([]))

    def _load(self, result: _Result) -> _Cursor:
        rows, self.description, self.rowcount, self.lastrowid = result
        self._rows = iter(rows)
        return self

    def execute(self, sql: str, params: Any = None) -> _Cursor:
        return self._load(self._send("execute", sql, _picklable(params)))

    def executemany(self, sql: str, param_list: Iterable[Any]) -> _Cursor:
        return self._load(self._send("executemany", sql, [_picklable(one) for one in param_list]))

    def fetchone(self) -> Any:
        return next(self._rows, None)

    def fetchmany(self, size: int = 1) -> list[Any]:
        return list(islice(self._rows, size))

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
