"""The second kind of handler: what it returns leaves with the ack, as the message's result.
`status` is the side that reads it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from .delivery import Message
from .errors import QwerqError, invalid
from .failure import Reject, Retry, Snooze
from .report import warn

__all__ = ["Around", "ResultWriter", "ignoring", "returning"]

RESULT_BYTES_MAX = 64 << 10
"""The largest result that a broker keeps."""


Around = Callable[[Callable[[Any], Awaitable[Any]]], Callable[[Any], Awaitable[Any]]]
"""Makes a handler of another one."""


class ResultWriter(NamedTuple):
    """How a queue writes its results."""

    encode: Callable[[Any], bytes]
    contract: bytes = b""
    """The fingerprint."""


def returning(
    call: Callable[[Message[Any]], Awaitable[Any]], writer: ResultWriter
) -> Callable[[Message[Any]], Awaitable[None]]:
    """Makes a handler of the first kind. A result that cannot be sent makes a dead letter at once,
    because a retry would do the work again.
    """

    async def handle(message: Message[Any]) -> None:
        value = await call(message)
        if value is None:
            return
        if isinstance(value, (Reject, Retry, Snooze)):
            raise value
        try:
            result = writer.encode(value)
            if len(result) > RESULT_BYTES_MAX:
                raise invalid(f"it has {len(result)} bytes; return at most {RESULT_BYTES_MAX}")
            message._returned(result, writer.contract)
        except (QwerqError, TypeError) as error:
            reason = f"the result cannot be sent: {error.message if isinstance(error, QwerqError) else error}"
            message._refuse_result(reason)
            # For hooks and the log.
            raise Reject(reason) from None

    return handle


def ignoring(
    call: Callable[[Any], Awaitable[Any]], queue: str, kind: type[Any]
) -> Callable[[Any], Awaitable[None]]:
    """For a handler of the first kind on a queue with results of that class: the log says when it
    returns one.
    """

    async def handle(argument: Any) -> None:
        if isinstance(await call(argument), kind):
            warn(
                "a result is dropped, because only `process` sends what a handler returns; use that",
                queue=queue,
            )

    return handle
