"""Makes `inspect.iscoroutinefunction` true for a plain function that returns a coroutine."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from functools import update_wrapper
from types import FunctionType, MethodType
from typing import Any

__all__ = ["as_coroutine_function"]


def as_coroutine_function(
    wrapper: Callable[..., Any], wrapped: Callable[..., Any]
) -> Callable[..., Any]:
    """Returns a callable that runs `wrapper`, and that introspection treats like the `async def` it
    wraps.
    """
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(wrapper)
    return _FunctionProxy(wrapper, wrapped)


class _FunctionProxy:
    """Before Python 3.12, `inspect` checks only `__class__` and the flags of `__code__`. This proxy
    reports those of the wrapped function.
    """

    # Slots are not copied when a decorator applies `functools.wraps` to the proxy.
    __slots__ = ("__dict__", "__weakref__", "_wrapped", "_wrapper")

    def __init__(self, wrapper: Callable[..., Any], wrapped: Callable[..., Any]) -> None:
        self._wrapper = wrapper
        self._wrapped = wrapped
        update_wrapper(self, wrapped)

    __class__: Any = FunctionType

    def __call__(self, /, *arguments: Any, **named: Any) -> Any:
        return self._wrapper(*arguments, **named)

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., Any]:
        return self if instance is None else MethodType(self, instance)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._wrapped, name)

    def __reduce__(self) -> str:
        """Functions are copied and pickled by name."""
        return self._wrapped.__qualname__
