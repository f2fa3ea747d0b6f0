"""Hooks that log publishes and handler calls.

The `qwerq` logger reports failed attempts and lost connections even without them.
"""

import logging
from collections.abc import Awaitable, Callable
from time import monotonic

from .attempt import fields
from .errors import QwerqError
from .hooks import Attempt, Done, Hooks, Publishing
from .publish import Published

__all__ = ["Logging"]


class Logging(Hooks):
    """Logs failed publishes as warnings, and successful publishes and attempts at debug level.

    Uses the `qwerq` logger by default. For structured logging, records carry the fields `queue`,
    `group`, `id`, `seq`, `attempt`, `count`, `duration_ms` and `error`.
    """

    def __init__(self, logger: logging.Logger | None = None) -> None:
        self._log = logger or logging.getLogger("qwerq")

    def publish(self, publishing: Publishing) -> Done | None:
        """Logs the result and duration of a publish."""
        queue, began = publishing.queue, monotonic()

        def done(result: Published | QwerqError) -> None:
            about: dict[str, object] = {"queue": queue, "duration_ms": _since(began)}
            if isinstance(result, QwerqError):
                self._log.warning(
                    "queue %s: publish failed: %s",
                    queue,
                    result,
                    extra={**about, "error": result.code},
                )
            elif self._log.isEnabledFor(logging.DEBUG):
                self._log.debug(
                    "queue %s: published %s",
                    queue,
                    result.id,
                    extra={**about, "id": str(result.id), "seq": result.seq},
                )

        return done

    async def handle(self, attempt: Attempt, next: Callable[[], Awaitable[None]]) -> None:
        """Logs the duration of a successful handler call."""
        began = monotonic()
        await next()
        if self._log.isEnabledFor(logging.DEBUG):
            about = fields(attempt.group, attempt.messages, duration_ms=_since(began))
            self._log.debug(
                "queue %s: handled %d", attempt.queue, len(attempt.messages), extra=about
            )


def _since(began: float) -> float:
    return round((monotonic() - began) * 1000, 1)
