"""Closes Django's stale database connections around handlers, as Django does around requests.

Django reconnects on the next query. Nothing happens unless the program has loaded Django's ORM.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from typing import Any

from .report import warn

__all__ = ["ORM", "AsyncConnections", "with_fresh_connections"]

ORM = "django.db"
"""The module that is loaded in a program that uses Django's ORM."""


def with_fresh_connections(function: Callable[[Any], Any], argument: Any) -> Any:
    """Calls a blocking handler, closing this thread's stale connections before and after."""
    _close_stale(_connections(initialized_only=True))
    try:
        return function(argument)
    finally:
        _close_stale(_connections(initialized_only=True))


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
        if sys.modules["django"].VERSION < (4, 1):
            return list(connections.all())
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
