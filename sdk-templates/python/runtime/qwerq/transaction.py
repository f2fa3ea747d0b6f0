"""The transactions of PostgreSQL's drivers. They are recognised by their attributes, so that no
driver is a dependency.

Each function runs a statement with one parameter, `$1`, which is text. It refuses what would commit
the statement by itself, and returns the row count, or `None` if the driver reports none.
"""

import importlib
import inspect
from typing import Any

from .errors import RefusedError, invalid

__all__ = ["execute", "execute_async"]

# libpq's PQTRANS_IDLE.
_IDLE = 0

# Returns one row if an earlier statement has given the transaction an ID, which is never so in
# autocommit mode. Otherwise it returns `failed` rows, and assigns an ID so that the next probe
# succeeds.
_PROBE = (
    "select generate_series(1, (select case when pg_current_xact_id_if_assigned() is not null "
    "then 1 when pg_current_xact_id() is not null then {failed} end))"
)

# The number of inserts in this transaction that await their second attempt.
_DEFERRED = "cast(coalesce(nullif(current_setting('qwerq.deferrals', true), ''), '0') as int)"

# The conditions of a function's insert. The first holds if an earlier statement has given the
# transaction an ID. Otherwise, or if it would overtake a deferred insert, it defers the insert. The
# second holds if that deferral is still recorded, which is never so in autocommit mode.
_ATTEMPTS = (
    f"case when pg_current_xact_id_if_assigned() is not null and {_DEFERRED} = 0 then true "
    f"else set_config('qwerq.deferrals', cast({_DEFERRED} + 1 as text), true) is null end",
    f"case when {_DEFERRED} > 0 "
    f"then set_config('qwerq.deferrals', cast({_DEFERRED} - 1 as text), true) is not null "
    "else false end",
)


def execute(transaction: Any, statement: str, parameter: str) -> int | None:
    """Runs the statement through psycopg, SQLAlchemy, Django or a custom function."""
    given = _connection_of(transaction)
    if _is_async(given):
        raise TypeError(
            f"this {type(given).__name__} is for asyncio; use `await outbox...` of the generated "
            "package, not that of its module `sync`"
        )
    if hasattr(given, "flush"):
        return _in_session(given, statement, parameter)
    if hasattr(given, "exec_driver_sql"):
        return _in_sqlalchemy(given, statement, parameter)
    if hasattr(given, "cursor"):
        return _in_dbapi(given, statement, parameter)
    if not inspect.isroutine(given):
        raise _unknown(given)
    for attempt in _ATTEMPTS:
        if inspect.isawaitable(result := given(_insert_if(statement, attempt), parameter)):
            getattr(result, "close", lambda: None)()
            raise TypeError(
                "the function is for asyncio; use `await outbox...` of the generated package, not "
                "that of its module `sync`"
            )
        if count := _count_of_function(result):
            return count
    raise _function_commits_alone()


async def execute_async(transaction: Any, statement: str, parameter: str) -> int | None:
    """Runs the statement through asyncpg, psycopg, SQLAlchemy or a custom async function."""
    given = _connection_of(transaction)
    if inspect.isroutine(given):
        for attempt in _ATTEMPTS:
            if rows := _count_of_function(await given(_insert_if(statement, attempt), parameter)):
                return rows
        raise _function_commits_alone()
    if not _is_async(given):
        if any(hasattr(given, name) for name in ("flush", "exec_driver_sql", "cursor")):
            raise TypeError(
                f"this {type(given).__name__} blocks; use `outbox` of the generated module "
                "`sync`, without `await`"
            )
        raise _unknown(given)
    if hasattr(given, "run_sync"):
        run = _in_session if hasattr(given, "flush") else _in_sqlalchemy
        count: int | None = await given.run_sync(run, statement, parameter)
        return count
    if hasattr(given, "is_in_transaction"):
        if not given.is_in_transaction():
            raise _commits_alone(
                "a connection without a transaction",
                "publish inside `async with connection.transaction()`",
            )
        return _row_count(await given.execute(statement, parameter))
    _check_psycopg(given)
    async with given.cursor() as cursor:
        await cursor.execute(statement.replace("$1", "%s"), [parameter])
        return _inserted(cursor)


def _insert_if(statement: str, condition: str) -> str:
    return f"{statement.removesuffix('order by n')}where (select {condition}) order by n"


def _count_of_function(result: object) -> int:
    """Reads the row count that a custom function must return, by itself or in a driver's result."""
    count = result if type(result) is int else _row_count(result)
    if count is None or count < 0:
        raise invalid(
            "the outbox cannot verify the transaction, because its function returned no row "
            "count; roll back, and return the count or the driver's result"
        )
    return count


def _function_commits_alone() -> RefusedError:
    return _commits_alone("a function without a transaction", "run its statement in one")


def _inserted(result: object) -> int | None:
    """Returns the row count of an insert, or None for the empty result of a test double."""
    count = _row_count(result)
    return count if count != 0 or _is_from_server(result) else None


def _is_from_server(result: object) -> bool:
    """Whether the result names its command, as with asyncpg and psycopg, or is SQLAlchemy's."""
    return (
        isinstance(result, str)
        or isinstance(getattr(result, "statusmessage", None), str)
        or isinstance(getattr(result, "returns_rows", None), bool)
    )


def _row_count(result: object) -> int | None:
    """Reads the row count of a cursor, a SQLAlchemy result, or asyncpg's command tag."""
    if isinstance(result, str) and result.startswith("INSERT 0 "):
        return int(result.split()[2])
    count = getattr(result, "rowcount", None)
    return count if isinstance(count, int) and count >= 0 else None


def _connection_of(given: Any) -> Any:
    """Unwraps a cursor, a psycopg `Transaction` or a scoped session, keeping cursor results."""
    if any(hasattr(given, name) for name in ("getconn", "acquire", "raw_connection")):
        raise _commits_alone(
            "a pool", "take a connection from it, and pass that inside a transaction"
        )
    if hasattr(given, "session_factory") and callable(given):
        return given()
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


def _in_dbapi(connection: Any, statement: str, parameter: str) -> int | None:
    is_django = hasattr(connection, "in_atomic_block")
    if not is_django:
        _check_psycopg(connection)
    elif connection.get_autocommit():
        raise _commits_alone(
            "a connection in autocommit mode",
            "publish inside `transaction.atomic()` of that database",
        )
    with connection.cursor() as cursor:
        if not is_django and not hasattr(connection, "autocommit") and hasattr(cursor, "rowcount"):
            _check_on_server(cursor)
        cursor.execute(statement.replace("$1", "%s"), [parameter])
        if _row_count(cursor) != 0 or _is_from_server(cursor):
            return _row_count(cursor)

        # Only a test double also reports no row for this statement.
        cursor.execute("select 1", [])
        return 0 if _row_count(cursor) else None


def _check_on_server(cursor: Any) -> None:
    """Verifies the transaction of a wrapper that does not reveal whether it autocommits."""
    # The probes fail with different counts, so that a test double with any fixed count passes.
    for failed in (2, 3):
        cursor.execute(_PROBE.format(failed=failed), [])
        if _row_count(cursor) != failed:
            return
    raise _commits_alone("a connection without a transaction", "begin one first")


def _in_session(session: Any, statement: str, parameter: str) -> int | None:
    # The session's own changes lock their rows first, so that the messages of one key have the
    # order of the commits. A flush event cannot flush again.
    if not getattr(session, "_flushing", False):
        session.flush()
    try:
        connection = session.connection()
    except importlib.import_module("sqlalchemy.exc").UnboundExecutionError:
        connection = session.connection(bind_arguments={"bind": _only_engine(session)})
    return _in_sqlalchemy(connection, statement, parameter)


def _only_engine(session: Any) -> object:
    """Returns the one engine in a session's transaction, or else the one in its `binds`."""
    # SQLAlchemy 2.0 has no public accessor for either.
    in_use = getattr(session.get_transaction(), "_connections", ())
    binds = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})
    engines: set[object] = {bind.engine for bind in in_use} or set(binds.values())
    if len(engines) != 1:
        raise invalid(
            "the outbox cannot tell which database of this session to use; pass "
            '`session.connection(bind_arguments={"mapper": Model})`'
        )
    return engines.pop()


def _in_sqlalchemy(connection: Any, statement: str, parameter: str) -> int | None:
    if getattr(connection.connection.dbapi_connection, "autocommit", False):
        raise _commits_alone(
            "a connection in autocommit mode", 'use one without `isolation_level="AUTOCOMMIT"`'
        )
    result = connection.execute(
        importlib.import_module("sqlalchemy").text(statement.replace("$1", ":rows")),
        {"rows": parameter},
    )
    return _inserted(result)


def _commits_alone(what: str, advice: str) -> RefusedError:
    return invalid(f"the outbox got {what}, which would commit the message by itself; {advice}")


def _unknown(given: Any) -> TypeError:
    return TypeError(
        f"the outbox cannot use a {type(given).__name__}; pass a connection or session of "
        "psycopg, asyncpg, SQLAlchemy or Django first, "
        "or a function that takes the statement and its parameter, and returns the row count"
    )
