"""What a program can put around each publish and each attempt of a handler: tracing, logging,
metrics, or rules of its own.

A client has a list of hooks. The first one is the outermost: before `a`, before `b`, the work,
after `b`, after `a`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from .delivery import Message
from .errors import QwerqError
from .publish import Published

__all__ = ["Attempt", "Hooks", "Publishing"]

Done = Callable[[Published | QwerqError], None]
"""Called when the result of a publish is known: what was published, or the error."""


@dataclass
class Publishing:
    """A message that is about to be published."""

    queue: str
    headers: dict[str, str] = field(default_factory=dict[str, str])
    """What a hook writes here goes with the message. A header that the program gave the message
    itself stays as it is.
    """


@dataclass(frozen=True)
class Attempt:
    """One call of a handler."""

    queue: str
    group: str
    messages: Sequence[Message[Any]]
    """The message; of a batch handler all of its batch."""


class Hooks:
    """A pair of hooks. Override what you need."""

    def publish(self, publishing: Publishing) -> Done | None:
        """Called before a message is published. The function that it returns is called with the
        result.

        What this raises the caller gets, and the message is not sent. What the function raises is
        logged, since the message is stored.
        """
        return None

    async def handle(self, attempt: Attempt, next: Callable[[], Awaitable[None]]) -> None:
        """Around each call of a handler: `await next()` calls it, and raises what it raises. A
        `Snooze` is no failure; let it pass.

        What this returns or raises is what became of the attempt. So a hook may turn an error into
        another one, or into none, or not call the handler at all, as for a message that was seen
        before.
        """
        await next()
