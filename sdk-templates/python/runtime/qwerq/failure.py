"""What a handler's error means for its message, and what it is called in a dead letter or in the answer to a call."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import cast

from . import opcode
from .durations import Duration, delay_milliseconds
from .errors import DecodeError, QwerqError
from .lease import ACK, Say
from .wire import Error

__all__ = ["CANCELLED", "INTERNAL", "Reject", "Retry", "limited", "reason_of", "say_of", "wire_error"]

REASON_BYTES_MAX = 4096
"""As much as the broker keeps of a reason."""

CAUSES_MAX = 16
"""A chain is followed so far: one that leads back to itself has no end."""

INTERNAL = 4001
"""The number of the code `internal`."""

CANCELLED = "the handler was cancelled before it was done"

GROUPS_MAX = 3
"""Groups of errors within each other are read so far."""


class Reject(Exception):
    """Raised by a handler: the message is hopeless. It goes to the dead letters at once, with the text as the reason."""


class Retry(Exception):
    """Raised by a handler: the message comes again, `after` so long, or after the queue's `retry_backoff`, until its `max_deliveries`.

    It comes at once when `after` is negative, as the time until a moment that has passed.
    """

    after: Duration | None = None

    def __init__(self, reason: str = "", *, after: Duration | None = None) -> None:
        super().__init__(reason)
        if after is not None:
            delay_milliseconds(after)  # whoever raises it hears what is wrong
        self.after = after


def say_of(error: BaseException | None) -> Say:
    """What is said to the broker about the message whose handler raised that. There is an answer for every error, however odd."""
    if error is None:
        return ACK
    if isinstance(error, (Reject, DecodeError)):
        return Say(opcode.REJECT, reason_of(error))
    if isinstance(error, Retry):
        return Say(opcode.NACK, reason_of(error, with_types=True), delay_ms=_delay_of(error))
    if isinstance(error, asyncio.CancelledError):
        return Say(opcode.NACK, CANCELLED)
    return Say(opcode.NACK, reason_of(error, with_types=True))


def _delay_of(error: Retry) -> int | None:
    try:
        return None if error.after is None else delay_milliseconds(error.after)
    except (QwerqError, TypeError):  # it was changed after it was made
        return None


def reason_of(error: BaseException, *, with_types: bool = False) -> str:
    """The text of an error, with those of its causes: `the charge failed: ConnectionError: refused`."""
    said: list[str] = []
    for cause in _chain(error):
        text = _text(cause, with_types=False)
        # Many errors repeat the text of their cause.
        if text and not any(text in before for before in said):
            said.append(_text(cause, with_types))
    return limited(": ".join(said) or type(error).__name__)


def _chain(error: BaseException) -> Iterator[BaseException]:
    cause: BaseException | None = error
    for _ in range(CAUSES_MAX):
        if cause is None:
            return
        yield cause
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)


def _text(error: BaseException, with_types: bool, depth: int = 0) -> str:
    try:
        text = str(error)
        several: object = getattr(error, "exceptions", ())
    except Exception:  # a user's __str__
        return type(error).__name__
    is_own = isinstance(error, (Reject, Retry, QwerqError))
    if isinstance(error, KeyError) or (with_types and text and not is_own and type(error) is not Exception):
        text = f"{type(error).__name__}: {text}"
    # A group of errors, by Python or by a package. Other errors may have something else under that name.
    listed = cast(Sequence[object], several)[:CAUSES_MAX] if isinstance(several, (list, tuple)) else ()
    members = [one for one in listed if isinstance(one, BaseException)]
    if members and depth < GROUPS_MAX:
        return f"{text}: " + "; ".join(_text(one, with_types, depth + 1) for one in members)
    return text or ("" if is_own else type(error).__name__)


def wire_error(error: BaseException) -> Error:
    """What a caller gets when the handler raised that: a code of the protocol as it is, everything else as `internal` with its text."""
    if isinstance(error, DecodeError):
        return Error(1101, "schema-violation", _valid(error.message))
    try:
        if isinstance(error, QwerqError) and error.number > 0:
            details = {_valid(name): _valid(value) for name, value in error.details.items()}
            return Error(error.number, error.code, _valid(error.message), details, max(0, int((error.retry_after or 0) * 1000)))
    except Exception:
        pass  # a class of the program's own, whose parts are others
    return Error(INTERNAL, "internal", reason_of(error))


def _valid(text: object) -> str:
    """Text that can be sent. Names of files may have what is no Unicode."""
    return str(text).encode("utf-8", "replace").decode()


def limited(reason: str) -> str:
    """A reason as long as the broker keeps it, in valid Unicode."""
    return reason.encode("utf-8", "replace")[:REASON_BYTES_MAX].decode("utf-8", "ignore")
