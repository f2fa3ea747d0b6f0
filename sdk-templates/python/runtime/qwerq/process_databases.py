"""Connects a pool's child to the databases of the Django test that has started it.

A test runner replaces the databases only in its own process, so a child would use the real ones.
"""

import asyncio
import re
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

from .django_connections import ORM, SharedConnections, shared_connections
from .process_protocol import Database
from .process_sqlite import forward_statements

__all__ = ["ChildDatabases", "databases_under_test"]

_LOCATION = "NAME", "HOST", "PORT", "USER", "PASSWORD"

_COMMENT_OR_QUOTE = re.compile(r"""--[^\n]*|/\*.*?\*/|'[^']*'|"[^"]*"|`[^`]*`""", re.DOTALL)

_WRITE = re.compile(
    r"\s*(ALTER|CREATE|DELETE|DROP|INSERT|MERGE|REPLACE|TRUNCATE|UPDATE)\b"
    # A write may be inside a common table expression, or follow it.
    r"|\s*WITH\b.*[()]\s*(DELETE|UPDATE|(INSERT|MERGE|REPLACE)\s+(INTO|OR))\b",
    re.IGNORECASE | re.DOTALL,
)


async def databases_under_test() -> dict[str, Database]:
    """Returns the databases of the current Django test by alias, or nothing outside of tests."""
    if "django.test" not in sys.modules:
        return {}
    connections = (shared_connections.get() or SharedConnections.of_this_thread())._connections

    # A production worker may also import `django.test`, as Django REST framework does.
    state = getattr(sys.modules.get("django.test.utils"), "_TestState", None)
    has_runner = hasattr(state, "saved_data")
    if not has_runner and not any(_has_test_name(one.settings_dict) for one in connections):
        return {}
    return {one.alias: await asyncio.to_thread(_describe, one) for one in connections}


def _has_test_name(settings: dict[str, Any]) -> bool:
    name = str(settings["NAME"])
    return name.startswith(("test_", "file:memorydb_")) or name == str(settings["TEST"]["NAME"])


def _describe(connection: Any) -> Database:
    settings = connection.settings_dict
    is_protected = not _has_test_name(settings) and not _allows_queries(connection)
    return Database(_location(settings), is_protected)


def _location(settings: dict[str, Any]) -> dict[str, Any]:
    return {key: settings[key] for key in _LOCATION if key in settings}


def _allows_queries(connection: Any) -> bool:
    # `SimpleTestCase` and pytest-django forbid queries by replacing these two methods.
    if type(connection.cursor).__name__ == "_DatabaseFailure":
        return False
    probe = type(connection)(connection.settings_dict, connection.alias)
    probe.connect = lambda: None
    try:
        probe.ensure_connection()
    except Exception:
        return False
    return True


def _is_in_memory(connection: Any) -> bool:
    return bool(connection.vendor == "sqlite" and connection.is_in_memory_db())


class ChildDatabases:
    """The test's databases, as a child uses them."""

    def __init__(self, databases: dict[str, Database], call: Callable[..., Any]) -> None:
        """Redirects this process's connections. `call` is `Parent.call`."""
        self._databases = databases
        self._call = call
        # The aliases that are in memory even outside of tests. An initializer may fill its own.
        self._private: set[str] = set()
        self._connections = import_module(ORM).connections

        # Importing the main module may have opened a connection.
        self._connections.close_all()
        for alias, settings in self._connections.databases.items():
            if settings["NAME"] == ":memory:":
                self._private.add(alias)
            elif alias in databases:
                settings.update(databases[alias].location)
        signals = import_module("django.db.backends.signals")
        signals.connection_created.connect(self._connected, weak=False)

    def end_setup(self) -> None:
        """Redirects the in-memory databases that the child has not opened during its startup."""
        for alias in self._private & self._databases.keys():
            connection = self._connections[alias]
            if connection.connection is None:
                connection.settings_dict.update(self._databases[alias].location)

    def _connected(self, connection: Any, **_: object) -> None:
        database = self._databases.get(connection.alias)
        # The initializer may have chosen another database.
        if database is None or database.location != _location(connection.settings_dict):
            return

        if _is_in_memory(connection):
            if _has_test_name(connection.settings_dict):
                forward_statements(connection, self._call)
        elif database.is_protected and _refuse_writes not in connection.execute_wrappers:
            connection.execute_wrappers.insert(0, _refuse_writes)


def _refuse_writes(
    execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]
) -> Any:
    statements = _COMMENT_OR_QUOTE.sub(" ", str(sql)).split(";")
    if any(_WRITE.match(statement) for statement in statements):
        raise RuntimeError(
            f"a test cannot write to {context['connection'].alias!r}, which is not a test "
            "database; list it in the test's `databases`"
        )
    return execute(sql, params, many, context)
