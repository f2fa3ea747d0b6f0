"""Sends a handler's return value with its ack. `status` reads it back."""

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from .delivery import Message
from .errors import QwerqError, invalid
from .failure import Reject, raise_if_verdict

__all__ = ["Around", "ResultWriter", "returning"]

RESULT_BYTES_MAX = 64 << 10
"""The largest result that a broker keeps."""


Around = Callable[[Callable[[Any], Awaitable[Any]]], Callable[[Any], Awaitable[Any]]]
"""A function that wraps a handler."""


class ResultWriter(NamedTuple):
    """How a queue writes its results."""

    encode: Callable[[Any], bytes]
    contract: bytes = b""
    """The fingerprint."""


def returning(
    call: Callable[[Message[Any]], Awaitable[Any]],
    writer: ResultWriter,
    only: type[Any] | None = None,
) -> Callable[[Message[Any]], Awaitable[None]]:
    """Wraps a handler so that its return value is sent with the ack.

    A result that cannot be sent dead-letters the message, because a retry would repeat the work.
    With `only`, a value of another type is ignored, and so is any value if there is no ack.
    """

    async def handle(message: Message[Any]) -> None:
        value = raise_if_verdict(await call(message))
        if value is None or (only and (message._lease is None or not isinstance(value, only))):
            return
        try:
            result = writer.encode(value)
            if len(result) > RESULT_BYTES_MAX:
                raise invalid(f"it has {len(result)} bytes; return at most {RESULT_BYTES_MAX}")
            message._returned(result, writer.contract)
        except (QwerqError, TypeError) as error:
            reason = (
                "the result cannot be sent: "
                f"{error.message if isinstance(error, QwerqError) else error}"
            )
            message._refuse_result(reason)
            # For hooks and the log.
            raise Reject(reason) from None

    return handle
