"""Maps handler exceptions to settlements, dead letter reasons and call errors."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import TypeGuard, cast

from . import opcode
from .durations import Duration, delay_milliseconds, milliseconds
from .errors import APPLICATION_ERROR, CallError, DecodeError, QwerqError
from .lease import ACK, LeaseAction, snoozed
from .wire import Error

__all__ = [
    "CANCELLED",
    "INTERNAL",
    "ChildTraceback",
    "Reject",
    "Retry",
    "Snooze",
    "Verdict",
    "action_of",
    "cause_of",
    "handler_error",
    "is_relayed_fault",
    "is_verdict",
    "limited",
    "members_of",
    "raise_if_verdict",
    "reason_of",
    "verdict_of",
    "wire_error",
]

REASON_BYTES_MAX = 4096
"""The broker's size limit for this text, in bytes."""

CAUSES_MAX = 16
"""The maximum number of causes to follow, since a chain may be cyclic."""

INTERNAL = 4001
"""The number of the code `internal`."""

CANCELLED = "the handler was cancelled before it was done"

GROUPS_MAX = 3
"""The maximum depth of exception groups to include in a reason."""

NESTING_MAX = 8
"""The maximum depth of exception groups to search for a verdict."""


class Reject(Exception):
    """Raise this in a handler to dead-letter the message without further retries.

    The dead letter records the exception's text.
    """


class Retry(Exception):
    """Raise this in a handler to fail the attempt and choose when the message is redelivered.

    `after` defaults to the queue's `retry_backoff`; a negative value means immediately. The attempt
    counts toward the queue's `max_deliveries`.
    """

    after: Duration | None = None

    def __init__(self, reason: str = "", *, after: Duration | None = None) -> None:
        super().__init__(reason)
        if after is not None:
            delay_milliseconds(after)  # whoever raises it hears what is wrong
        self.after = after


class Snooze(Exception):
    """Raise this in a handler to redeliver the message after `delay` without using an attempt."""

    delay: Duration = 0

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        milliseconds(delay)  # whoever raises it hears what is wrong
        self.delay = delay

    def __str__(self) -> str:
        return "snoozed"


Verdict = Reject | Retry | Snooze


class ChildTraceback(Exception):
    """The cause of an exception from a process pool: its original traceback and its settlement."""

    def __init__(self, trace: str, action: LeaseAction) -> None:
        super().__init__(f"\n{trace}")
        self.action = action


def is_verdict(value: object) -> TypeGuard[Exception | type[Exception]]:
    """Whether a value is a verdict or the class of one, which `raise` accepts too."""
    return value is not None and (
        isinstance(value, Verdict) or (isinstance(value, type) and issubclass(value, Verdict))
    )


def raise_if_verdict(value: object) -> object:
    """Raises a verdict that a handler has returned, and passes any other value on."""
    if value is not None and is_verdict(value):
        try:
            raise value
        finally:
            del value  # its trace refers to this call
    return value


def verdict_of(error: BaseException | None, depth: int = 0) -> Verdict | None:
    """Finds a `Reject`, `Retry` or `Snooze` in an error, its group or its explicit causes."""
    for _ in range(CAUSES_MAX):
        if error is None or isinstance(error, (Reject, Retry, Snooze)):
            return error
        if depth < NESTING_MAX and (
            verdict := _strongest(
                [verdict_of(one, depth + 1) for one in members_of(error) if one is not error]
            )
        ):
            return verdict
        error = error.__cause__
    return None


def _strongest(verdicts: Sequence[Verdict | None]) -> Verdict | None:
    """Reject comes before Retry, and a longer delay before a shorter one. A Snooze must not hide
    another task's failure.
    """
    for verdict in verdicts:
        if isinstance(verdict, Reject):
            return verdict
    waits: Sequence[Retry | Snooze] = [
        verdict for verdict in verdicts if isinstance(verdict, Retry)
    ]
    if not waits and None not in verdicts:
        waits = [verdict for verdict in verdicts if isinstance(verdict, Snooze)]
    return max(waits, key=lambda verdict: _delay_of(verdict) or 0, default=None)


def action_of(error: BaseException | None) -> LeaseAction:
    """Returns the settlement for a handler's exception. Never raises."""
    if error is None:
        return ACK
    if isinstance(error.__cause__, ChildTraceback):
        return error.__cause__.action
    verdict = verdict_of(error)
    if isinstance(verdict, Snooze):
        return snoozed(_delay_of(verdict) or 0)
    if isinstance(verdict, Reject) or isinstance(error, DecodeError):
        return LeaseAction(opcode.REJECT, reason_of(_ungrouped(error)))
    if verdict is not None:
        return LeaseAction(
            opcode.NACK, reason_of(_ungrouped(error), with_types=True), delay_ms=_delay_of(verdict)
        )
    if isinstance(error, asyncio.CancelledError):
        return LeaseAction(opcode.NACK, CANCELLED)
    return LeaseAction(opcode.NACK, reason_of(error, with_types=True))


def _ungrouped(error: BaseException) -> BaseException:
    """Unwraps exception groups that have a single member."""
    for _ in range(NESTING_MAX):
        members = members_of(error)
        if len(members) != 1:
            break
        [error] = members
    return error


def _delay_of(verdict: Retry | Snooze) -> int | None:
    delay = verdict.after if isinstance(verdict, Retry) else verdict.delay
    try:
        return None if delay is None else delay_milliseconds(delay)
    except QwerqError, TypeError:  # it was changed after it was made
        return None


def reason_of(error: BaseException, *, with_types: bool = False) -> str:
    """The text of an error, with those of its causes:
    `the charge failed: ConnectionError: refused`.
    """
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
        if cause is None or isinstance(cause, ChildTraceback):
            return
        yield cause
        cause = cause_of(cause)


def cause_of(error: BaseException) -> BaseException | None:
    """The error that Python would print before this one."""
    return error.__cause__ or (None if error.__suppress_context__ else error.__context__)


def members_of(error: BaseException) -> list[BaseException]:
    """Returns the members of a built-in or third-party exception group, or an empty list."""
    try:
        several: object = getattr(error, "exceptions", ())
    except Exception:  # a user's property
        return []
    listed = cast(Sequence[object], several) if isinstance(several, (list, tuple)) else ()
    return [one for one in listed if isinstance(one, BaseException)]


def _text(error: BaseException, with_types: bool, depth: int = 0) -> str:
    try:
        text = str(error)
    except Exception:  # a user's __str__
        return type(error).__name__
    is_own = isinstance(error, (Reject, Retry, Snooze, QwerqError))
    if isinstance(error, KeyError) or (
        with_types and text and not is_own and type(error) is not Exception
    ):
        text = f"{type(error).__name__}: {text}"
    members = members_of(error)[:CAUSES_MAX]
    if members and depth < GROUPS_MAX:
        return f"{text}: " + "; ".join(_text(one, with_types, depth + 1) for one in members)
    return text or ("" if is_own else type(error).__name__)


def handler_error(error: BaseException, queue: str) -> Error:
    """Like `wire_error`, with the detail that shows the caller that a handler has run."""
    answer = wire_error(error)
    answer.details = {**answer.details, "handler": queue}
    return answer


def is_relayed_fault(error: BaseException, answer: Error) -> bool:
    """Returns whether a handler has let the failure of one of its own requests escape.

    An application error or `invalid-argument` does not count, because those are answers.
    """
    if answer.code == APPLICATION_ERROR or answer.name == "invalid-argument":
        return False
    return isinstance(error, QwerqError) and not isinstance(error, CallError)


def wire_error(error: BaseException) -> Error:
    """Converts an exception to a call error. Those without a protocol code become `internal`."""
    if isinstance(only := _ungrouped(error), CallError):
        error = only
    if isinstance(error, DecodeError):
        return Error(1101, "schema-violation", _valid(error.message))
    try:
        if isinstance(error, QwerqError) and error.number > 0:
            details = {_valid(name): _valid(value) for name, value in error.details.items()}
            return Error(
                error.number,
                error.code,
                _valid(error.message),
                details,
                max(0, int((error.retry_after or 0) * 1000)),
            )
    except Exception:
        pass  # a class of the program's own, whose parts are others
    return Error(INTERNAL, "internal", reason_of(error))


def _valid(text: object) -> str:
    """Escapes invalid Unicode, such as the surrogates that file names may contain."""
    return str(text).encode("utf-8", "backslashreplace").decode()


def limited(reason: str) -> str:
    """Truncates a reason to the broker's limit and escapes invalid Unicode."""
    return reason.encode("utf-8", "backslashreplace")[:REASON_BYTES_MAX].decode("utf-8", "ignore")
