"""Emulates a separate Django connection inside the transaction of a `TestCase`.

A handler expects autocommit: it can continue after a failed statement, and its `on_commit`
callbacks run. A `TestCase` must never commit, so each of the handler's transactions is a savepoint.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Any

__all__ = ["nested_connection"]


def nested_connection(outer: Any) -> Any:
    """Returns a connection for this thread that works within the transaction of `outer`."""
    nested = outer.copy()
    nested.connection = outer.connection
    nested.autocommit = True

    savepoint = _Savepoint(nested)
    nested.execute_wrappers.append(savepoint.execute)
    nested._commit = savepoint.release
    nested._rollback = savepoint.roll_back

    # Each of these would fail inside the test's transaction, or end it.
    nested._set_autocommit = _ignore
    nested._start_transaction_under_autocommit = _ignore
    nested.close = _ignore
    return nested


def _ignore(*_arguments: object) -> None:
    pass


class _Savepoint:
    """The current transaction of a nested connection. It begins with its first statement."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._is_open = False

    def execute(self, run: Callable[..., Any], *arguments: Any) -> Any:
        """Runs one of the handler's statements."""
        if not self._connection.autocommit:
            self._begin()
            return run(*arguments)

        # Only PostgreSQL aborts the whole transaction when a statement fails.
        if self._connection.vendor != "postgresql":
            return run(*arguments)

        self._begin()
        try:
            result = run(*arguments)
        except BaseException:
            self.roll_back()
            raise
        self.release()
        return result

    def release(self) -> None:
        """Ends the transaction, and keeps its changes."""
        if self._is_open and self._connection.features.can_release_savepoints:
            self._send(self._connection.ops.savepoint_commit_sql)
        self._is_open = False

    def roll_back(self) -> None:
        """Ends the transaction, and discards its changes."""
        if self._is_open:
            self._send(self._connection.ops.savepoint_rollback_sql)
        self.release()

    def _begin(self) -> None:
        if not self._is_open:
            self._send(self._connection.ops.savepoint_create_sql)
            self._is_open = True

    def _send(self, statement: Callable[[str], str]) -> None:
        # The driver's own cursor bypasses `execute`.
        connection = self._connection
        with connection.wrap_database_errors, closing(connection.create_cursor()) as cursor:
            cursor.execute(statement(f"qwerq_{id(self)}"))
