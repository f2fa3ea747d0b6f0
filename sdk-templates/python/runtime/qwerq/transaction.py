"""The transactions of PostgreSQL's drivers. They are recognised by their attributes, so that no
driver is a dependency.

Each function runs a statement with one parameter, `$1`, which is text. It refuses what would commit
the statement by itself.
"""

from __future__ import annotations

import importlib
import inspect
from typing import Any

from .errors import RefusedError, invalid

__all__ = ["execute", "execute_async"]

# libpq's PQTRANS_IDLE.
_IDLE = 0


def execute(transaction: Any, statement: str, parameter: str) -> None:
    """Runs the statement through psycopg, SQLAlchemy, Django or a custom function."""
    given = _connection_of(transaction)
    if _is_async(given):
        raise TypeError(
            f"this {type(given).__name__} is for asyncio; use `await outbox...` of the generated "
            "package, not that of its module `sync`"
        )
    if hasattr(given, "flush"):
        # The session's own changes lock their rows first. So the messages of one key have the order
        # of the commits.
        given.flush()
        _in_sqlalchemy(given.connection(), statement, parameter)
    elif hasattr(given, "exec_driver_sql"):
        _in_sqlalchemy(given, statement, parameter)
    elif hasattr(given, "cursor"):
        if not hasattr(given, "in_atomic_block"):
            _check_psycopg(given)
        elif given.get_autocommit():
            raise _commits_alone(
                "a connection in autocommit mode",
                "publish inside `transaction.atomic()` of that database",
            )
        with given.cursor() as cursor:
            cursor.execute(statement.replace("$1", "%s"), [parameter])
    elif not inspect.isroutine(given):
        raise _unknown(given)
    elif inspect.isawaitable(result := given(statement, parameter)):
        getattr(result, "close", lambda: None)()
        raise TypeError(
            "the function is for asyncio; use `await outbox...` of the generated package, not "
            "that of its module `sync`"
        )


async def execute_async(transaction: Any, statement: str, parameter: str) -> None:
    """Runs the statement through asyncpg, psycopg, SQLAlchemy or a custom async function."""
    given = _connection_of(transaction)
    if inspect.isroutine(given):
        await given(statement, parameter)
    elif not _is_async(given):
        if any(hasattr(given, name) for name in ("flush", "exec_driver_sql", "cursor")):
            raise TypeError(
                f"this {type(given).__name__} blocks; use `outbox` of the generated module "
                "`sync`, without `await`"
            )
        raise _unknown(given)
    elif hasattr(given, "flush"):
        await given.flush()
        await (await given.connection()).run_sync(_in_sqlalchemy, statement, parameter)
    elif hasattr(given, "run_sync"):
        await given.run_sync(_in_sqlalchemy, statement, parameter)
    elif hasattr(given, "is_in_transaction"):
        if not given.is_in_transaction():
            raise _commits_alone(
                "a connection without a transaction",
                "publish inside `async with connection.transaction()`",
            )
        await given.execute(statement, parameter)
    else:
        _check_psycopg(given)
        async with given.cursor() as cursor:
            await cursor.execute(statement.replace("$1", "%s"), [parameter])


def _connection_of(given: Any) -> Any:
    """Unwraps a cursor or psycopg `Transaction` to its connection, keeping cursor results."""
    if any(hasattr(given, name) for name in ("getconn", "acquire", "raw_connection")):
        raise _commits_alone(
            "a pool", "take a connection from it, and pass that inside a transaction"
        )
    if hasattr(given, "fetchmany") and hasattr(given, "db"):
        return given.db
    if hasattr(given, "fetchone") or hasattr(given, "savepoint_name"):
        return given.connection
    return given


def _is_async(given: Any) -> bool:
    # asyncpg's connection of a pool hides that its methods are coroutines.
    return hasattr(given, "is_in_transaction") or inspect.iscoroutinefunction(
        getattr(given, "commit", None)
    )


def _check_psycopg(connection: Any) -> None:
    if (
        getattr(connection, "autocommit", False)
        and getattr(getattr(connection, "info", None), "transaction_status", _IDLE) == _IDLE
    ):
        raise _commits_alone(
            "a connection in autocommit mode", "publish inside `connection.transaction()`"
        )


def _in_sqlalchemy(connection: Any, statement: str, parameter: str) -> None:
    if getattr(connection.connection.dbapi_connection, "autocommit", False):
        raise _commits_alone(
            "a connection in autocommit mode", 'use one without `isolation_level="AUTOCOMMIT"`'
        )
    connection.execute(
        importlib.import_module("sqlalchemy").text(statement.replace("$1", ":rows")),
        {"rows": parameter},
    )


def _commits_alone(what: str, advice: str) -> RefusedError:
    return invalid(f"the outbox got {what}, which would commit the message by itself; {advice}")


def _unknown(given: Any) -> TypeError:
    return TypeError(
        f"the outbox cannot use a {type(given).__name__}; pass a connection or session of "
        "psycopg, asyncpg, SQLAlchemy or Django first, "
        "or a function that takes the statement and its parameter"
    )
