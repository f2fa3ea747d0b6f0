"""Finds calls of the client that a handler has made and not awaited. Such a call does nothing, so
the attempt must fail.

A call counts when it has not begun and nothing refers to it any more. One that a task or the
program keeps may still run.
"""

import inspect
import weakref
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from functools import wraps
from types import CoroutineType
from typing import Any, cast

from .task_publishes import TaskPublish
lazy from .publish_batch import Receipt

__all__ = ["Calls", "check_calls", "current_calls", "publishing", "watched"]


KEPT_MIN = 64
"""The minimum list length at which started calls are pruned."""


class Calls:
    """The calls of one attempt. Most attempts make none, so the class has the defaults."""

    made: list[CoroutineType[Any, Any, Any]] | None = None
    submitted: dict[Receipt, None] | None = None
    """The handler's submits that have not succeeded, in order."""
    publishes: dict[TaskPublish, None] | None = None
    """The publishes of the handler and its tasks that have not succeeded, in order."""
    is_over = False
    """The handler has ended. Tasks that it has left behind still find this in their context."""
    _forgotten = ""
    _sort_at = KEPT_MIN

    def add(self, call: CoroutineType[Any, Any, Any]) -> None:
        """Lists a call that was just made."""
        if self.made is None:
            self.made = []
        elif len(self.made) >= self._sort_at:
            self._sort_out()
        self.made.append(call)

    def submits(self) -> dict[Receipt, None]:
        """Returns `submitted`, which it creates if necessary."""
        if self.submitted is None:
            self.submitted = {}
        return self.submitted

    def end(self) -> list[TaskPublish]:
        """Stops listing calls. Returns the publishes that are pending or have failed unread."""
        self.is_over = True
        if not self.publishes:
            return []
        unconfirmed = [one for one in self.publishes if one.is_pending or one.is_unread]
        self.publishes.clear()
        return unconfirmed

    def check(self, result: object = None) -> None:
        """Raises RuntimeError if a call was forgotten. Nobody awaits those in a list that the
        handler returns as its `result`.
        """
        self._sort_out()
        for returned in cast("list[object]", result) if isinstance(result, (list, tuple)) else ():
            if inspect.iscoroutine(returned) and returned in (self.made or ()):
                self._forgotten = returned.__qualname__
        if self._forgotten:
            raise RuntimeError(
                f"the handler has called `{self._forgotten}` without `await`, so the call has "
                "done nothing. "
                "Await it in an `async def`. In a plain `def` use the blocking client, "
                "`sync.connect(worker.client)`"
            ) from None

    def _sort_out(self) -> None:
        made, self.made = self.made or [], []
        waiting = [
            (weakref.ref(call), call.__qualname__)
            for call in made
            if inspect.getcoroutinestate(call) == inspect.CORO_CREATED
        ]
        made.clear()
        for reference, name in waiting:
            if (call := reference()) is None:
                self._forgotten = self._forgotten or name
            else:
                self.made.append(call)
        self._sort_at = max(KEPT_MIN, 2 * len(self.made))


current_calls: ContextVar[Calls | None] = ContextVar("qwerq calls", default=None)


def check_calls() -> None:
    """Raises RuntimeError if this is a handler that has forgotten a call."""
    calls = current_calls.get()
    if calls is not None and calls.made is not None and not calls.is_over:
        calls.check()


_UNLISTED = nullcontext()


def publishing() -> AbstractContextManager[None]:
    """Returns the context manager that lists a publish with the running handler, if any."""
    calls = current_calls.get()
    if calls is None or calls.is_over:
        return _UNLISTED
    if calls.publishes is None:
        calls.publishes = {}
    return TaskPublish(calls.publishes)


def watched[F: Callable[..., Coroutine[Any, Any, Any]]](method: F) -> F:
    """Decorates a public async method to detect handlers that forget to await it."""

    # Errors name the class that users know: `Queue`, which inherits from `BaseQueue`.
    method.__qualname__ = method.__qualname__.removeprefix("Base")

    @wraps(method)
    def call(*arguments: Any, **named: Any) -> Any:
        coroutine: Any = method(*arguments, **named)
        calls = current_calls.get()
        if calls is not None and not calls.is_over:
            calls.add(coroutine)
        return coroutine

    # `unittest.mock` and libraries such as tenacity ask whether a function is async.
    return cast(F, inspect.markcoroutinefunction(call))
