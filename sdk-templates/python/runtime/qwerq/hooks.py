"""Hooks (middleware) that wrap publishes and handler calls, such as for tracing or metrics.

The first hook is the outermost. With `[a, b]` the order is: before `a`, before `b`, the operation,
after `b`, after `a`.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .delivery import Message
from .errors import QwerqError
from .publish import Published

__all__ = ["Attempt", "Hooks", "Publishing"]


Done = Callable[[Published | QwerqError], None]
"""A callback that receives the confirmation or the error of a publish."""


@dataclass
class Publishing:
    """A message that is about to be published."""

    queue: str
    headers: dict[str, str] = field(default_factory=dict[str, str])
    """Headers for hooks to add to the message. The publisher's own headers take precedence."""


@dataclass(frozen=True)
class Attempt:
    """Describes one handler call to `Hooks.handle`."""

    queue: str
    group: str
    messages: Sequence[Message[Any]]
    """The messages being handled: one, or the whole batch for a batch handler."""


class Hooks:
    """The base class for middleware. Override the methods that you need.

    Example::

        class Tenant(qwerq.Hooks):
            def publish(self, publishing: qwerq.Publishing) -> None:
                publishing.headers["tenant"] = "acme"

        client = await qwerq.connect("localhost:9876", hooks=[Tenant()])
    """

    def publish(self, publishing: Publishing) -> Done | None:
        """Runs before a message is published, and may return a callback for the result.

        An exception raised here reaches the publisher, and the message is not sent. An exception in
        the callback is only logged, because the message may already be stored.
        """
        return None

    async def handle(self, attempt: Attempt, next: Callable[[], Awaitable[None]]) -> None:
        """Wraps a handler call. `await next()` runs the handler and propagates its exception.

        The message is settled according to whether this method returns or raises. A hook can
        therefore replace or suppress an error, or skip the handler, for example for a duplicate.
        `Snooze` is not a failure; let it propagate.
        """
        await next()

    async def around_call[T](
        self, queue: str, headers: dict[str, str], next: Callable[[], Awaitable[T]]
    ) -> T:
        """Wraps an outgoing request/reply call, and returns the result of `await next()`.

        Add to `headers` before calling `next`. The caller's own headers take precedence.
        """
        return await next()

    async def around_serve[T](
        self, queue: str, headers: Mapping[str, str], next: Callable[[], Awaitable[T]]
    ) -> T:
        """Wraps a responder's handler. Return the result of `await next()`, or raise to fail."""
        return await next()


def run_around[T](
    hooks: Sequence[Hooks],
    method: str,
    queue: str,
    headers: dict[str, str],
    next: Callable[[], Awaitable[T]],
) -> Awaitable[T]:
    """Runs `next` inside each hook's `around_call` or `around_serve`."""
    for hook in reversed(hooks):
        # A hook that does not derive from `Hooks` may lack the method.
        if (around := getattr(hook, method, None)) is not None:
            next = partial(around, queue, headers, next)
    return next()
