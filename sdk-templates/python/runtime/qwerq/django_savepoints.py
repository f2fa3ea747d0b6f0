"""Emulates a separate Django connection inside the transaction of a `TestCase`.

A handler expects autocommit: it can continue after a failed statement, and its `on_commit`
callbacks run. A `TestCase` must never commit, so each of the handler's transactions is a savepoint.
"""

import re
import threading
from collections.abc import Callable
from contextlib import closing
from typing import Any

__all__ = ["nested_connection"]

_IN_FAILED_TRANSACTION = 3
"""libpq's `PQTRANS_INERROR`."""

_TRANSACTION_CONTROL = re.compile(
    r"""\s* (?:
        (?P<begin> (?:BEGIN | START \s+ TRANSACTION) \b [\w\s,]* )
        | (?: (?P<commit> COMMIT | END) | (?P<rollback> ROLLBACK) )
            (?: \s+ (?:TRANSACTION | WORK) )?
        | (?: SET \s+ TRANSACTION \s+ ISOLATION | VACUUM (?! .* \b INTO \b) ) \b [^;]*
    ) [\s;]*""",
    re.IGNORECASE | re.VERBOSE,
)
"""Statements that would end the test's transaction, or fail within it."""

_statement_lock = threading.RLock()
"""Keeps the savepoints around the statements of concurrent handlers from interleaving."""


def nested_connection(outer: Any) -> Any:
    """Returns a connection for this thread that works within the transaction of `outer`."""
    nested = outer.copy()
    nested.connection = outer.connection
    nested.autocommit = True

    savepoint = _Savepoint(nested)
    nested.execute_wrappers = [*outer.execute_wrappers, savepoint.execute]
    nested._set_autocommit = savepoint.set_autocommit
    nested._start_transaction_under_autocommit = savepoint.begin
    nested._commit = savepoint.commit
    nested._rollback = savepoint.roll_back

    # A real reconnect would leave the test's transaction.
    nested.close = savepoint.roll_back
    nested.connect = lambda: None
    return nested


class _Savepoint:
    """The current transaction of a nested connection."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._is_open = False
        # Only PostgreSQL aborts the whole transaction when a statement fails.
        self._is_postgres: bool = connection.vendor == "postgresql"

    def execute(self, run: Callable[..., Any], sql: Any, *arguments: Any) -> Any:
        """Runs one of the handler's statements."""
        if isinstance(sql, str) and (control := _TRANSACTION_CONTROL.fullmatch(sql)):
            # An isolation level and VACUUM are skipped, because they change no rows.
            if control["begin"]:
                self.begin()
            elif control["commit"]:
                self.commit()
            elif control["rollback"]:
                self.roll_back()
            return None

        if not self._connection.autocommit:
            self.begin()
        if self._is_open or not self._is_postgres:
            return run(sql, *arguments)

        with _statement_lock:
            self.begin()
            try:
                return run(sql, *arguments)
            finally:
                self.commit()

    def set_autocommit(self, is_on: bool) -> None:
        """Begins the transaction at once, because a statement such as COPY bypasses `execute`."""
        if is_on:
            self.commit()
        else:
            self.begin()

    def begin(self) -> None:
        """Begins a transaction, unless one is open."""
        if not self._is_open:
            self._send(self._connection.ops.savepoint_create_sql)
            self._is_open = True

    def commit(self) -> None:
        """Ends the transaction. Like COMMIT, it rolls back one that an error has aborted."""
        driver = self._connection.connection
        if self._is_postgres and driver.info.transaction_status == _IN_FAILED_TRANSACTION:
            self.roll_back()
        else:
            self._release()

    def roll_back(self) -> None:
        """Ends the transaction, and discards its changes."""
        if self._is_open:
            self._send(self._connection.ops.savepoint_rollback_sql)
        self._release()

    def _release(self) -> None:
        if self._is_open and self._connection.features.can_release_savepoints:
            self._send(self._connection.ops.savepoint_commit_sql)
        self._is_open = False

    def _send(self, statement: Callable[[str], str]) -> None:
        # The driver's own cursor bypasses `execute`.
        connection = self._connection
        with connection.wrap_database_errors, closing(connection.create_cursor()) as cursor:
            cursor.execute(statement(f"qwerq_{id(self)}"))
