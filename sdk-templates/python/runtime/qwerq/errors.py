"""The client's exceptions, grouped by how to react.

After `RefusedError`, change the request. After `UnavailableError`, `DisconnectedError` or
`ConnectError`, retry. `FaultError` and `ProtocolError` need an operator. Each of the broker's error
codes is documented in docs/errors/CODE.md.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from .codes import NUMBERS
from .wire import Error as WireError
lazy from .publish import Published

__all__ = [
    "BatchError",
    "BrokenRule",
    "CallError",
    "ClosedError",
    "ConnectError",
    "DecodeError",
    "DisconnectedError",
    "FaultError",
    "IgnoreRefusal",
    "ProtocolError",
    "QwerqError",
    "RefusedError",
    "UnavailableError",
    "UnconfirmedError",
    "call_lost",
    "checked_count",
    "copy_to_raise",
    "from_wire",
    "invalid",
    "stale_lease",
    "too_large",
]

APPLICATION_ERROR = 1200
"""The number of every code that the broker does not define."""


class BrokenRule(NamedTuple):
    """A value rule of the contract that a message breaks."""

    field: str
    """The path of the field, such as `lines[3].quantity`; empty for a rule of the whole message."""
    rule: str
    """The id of the rule, such as `int64.gt`."""
    message: str
    """A human-readable description of the requirement."""


class QwerqError(Exception):
    """The base class of errors reported by the broker or the client."""

    code: str
    """A stable code such as `schema-violation`. Newer brokers may add codes."""
    number: int
    """The numeric form of `code`, or 0 for codes that only the client raises."""
    message: str
    """A human-readable description of the error."""
    details: Mapping[str, str]
    """Machine-readable details, such as `path`, `offset`, `type`, `version`, `limit` or `queue`."""
    retry_after: float | None
    """The suggested delay before a retry, in seconds, or None if the broker sent none."""

    def __init__(
        self,
        code: str,
        message: str,
        *,
        number: int | None = None,
        details: Mapping[str, str] | None = None,
        retry_after: float | None = None,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.number = NUMBERS.get(code, 0) if number is None else number
        self.details = dict(details or {})
        self.retry_after = retry_after

    def __str__(self) -> str:
        text = f"{self.code}: {self.message}"
        # Other codes name no queue, because programs forward and compare their text.
        # A subclass with its own constructor may have no number.
        if getattr(self, "number", 0) != APPLICATION_ERROR:
            return text
        queue = self.details.get("handler", "")
        return text if queue in text else f"{text} (calling {queue})"

    def __reduce__(self) -> tuple[Any, ...]:
        # Errors travel between processes (multiprocessing, pytest-xdist), whatever their own
        # constructors take.
        return _restore, (type(self), self.args, dict(self.__dict__))

    @property
    def retryable(self) -> bool:
        """Whether the same request may succeed later."""
        return False

    @property
    def broken_rules(self) -> list[BrokenRule]:
        """The value rules that the refused message breaks, 20 at most. Empty for other errors."""
        rules: list[BrokenRule] = []
        details, suffix = self.details, ""
        while self.code == "schema-violation" and f"rule{suffix}" in details:
            rules.append(
                BrokenRule(
                    details.get(f"path{suffix}", ""),
                    details[f"rule{suffix}"],
                    details.get(f"rule_message{suffix}", ""),
                )
            )
            suffix = f".{len(rules) + 1}"
        return rules


def _restore(kind: type[QwerqError], args: tuple[Any, ...], state: dict[str, Any]) -> QwerqError:
    error = kind.__new__(kind, *args)
    error.args = args
    error.__dict__.update(state)
    return error


def copy_to_raise(error: QwerqError) -> QwerqError:
    """Returns a copy of an error that the client keeps, such as the result of a publish.

    A raised exception refers to the frames that it passes, and so to their local variables. The
    original would keep them alive, and would collect more each time it is raised.
    """
    copy = _restore(type(error), error.args, vars(error))
    copy.__cause__, copy.__context__ = error.__cause__, error.__context__
    copy.__suppress_context__ = error.__suppress_context__
    return copy.with_traceback(error.__traceback__)


class RefusedError(QwerqError):
    """The broker refused the request; change it before trying again."""

    @property
    def path(self) -> str | None:
        """The path of the field that breaks the contract, such as `lines[3].price.units`."""
        return self.details.get("path")

    @property
    def offset(self) -> int | None:
        """The byte offset of the contract violation in the payload, if known."""
        offset = self.details.get("offset", "")
        return int(offset) if offset.isdecimal() else None


class UnavailableError(QwerqError):
    """The request is valid but cannot be served now. Retry it after `retry_after`."""

    @property
    def retryable(self) -> bool:
        return True


class FaultError(QwerqError):
    """An internal failure, usually of the broker. See its log for the cause."""


class ProtocolError(QwerqError):
    """The connection was closed because of a protocol violation or version mismatch."""


class CallError(QwerqError):
    """Raise this in a call handler to send the caller a code, a message and details.

    `code` is a constant of this class or your own name, such as `card-declined`. The caller gets a
    `RefusedError`. A code of the broker, such as `overloaded`, keeps its number and its class.
    Ordinary exceptions reach the caller as `internal`.
    """

    NOT_FOUND: Final = "not-found"
    """The requested entity does not exist."""
    ALREADY_EXISTS: Final = "already-exists"
    """The entity to create exists already."""
    PERMISSION_DENIED: Final = "permission-denied"
    """The caller is known, but may not do this."""
    UNAUTHENTICATED: Final = "unauthenticated"
    """The caller's credentials are missing or invalid."""
    FAILED_PRECONDITION: Final = "failed-precondition"
    """The current state does not allow the operation."""

    def __init__(
        self, code: str, message: str, *, details: Mapping[str, str] | None = None
    ) -> None:
        if not _is_code(code):
            raise ValueError(f"{code!r} is not an error code; use a name such as `not-found`")
        super().__init__(
            code,
            message,
            number=NUMBERS.get(code, APPLICATION_ERROR),
            details={str(name): str(value) for name, value in (details or {}).items()},
        )


def _is_code(code: object) -> bool:
    return isinstance(code, str) and code != "" and code.isprintable()


class DisconnectedError(QwerqError, ConnectionError):
    """The connection was lost before the reply arrived.

    Only this request fails; the client reconnects automatically.
    """

    maybe_stored: bool
    """Whether the request was already sent, so that the broker may have executed it."""

    def __init__(self, maybe_stored: bool) -> None:
        super().__init__(
            "disconnected",
            "maybe stored: the connection was lost before the broker replied (with an "
            "idempotency_key the client publishes again)"
            if maybe_stored
            else "not sent: the connection was lost before; send it again",
        )
        self.maybe_stored = maybe_stored

    @property
    def retryable(self) -> bool:
        return True


class UnconfirmedError(QwerqError, TimeoutError):
    """A publish timed out before the broker confirmed the message."""

    maybe_stored: bool
    """Whether the message was sent and may be stored. If False, it will never be sent."""

    def __init__(self, maybe_stored: bool) -> None:
        super().__init__(
            "timeout",
            "maybe stored: the message was sent, and the broker had not confirmed it in time"
            if maybe_stored
            else "not sent: the message could not be sent in time",
            number=0,
        )
        self.maybe_stored = maybe_stored

    @property
    def retryable(self) -> bool:
        return True


class BatchError(QwerqError):
    """Some messages of a batch were not published; the others are stored."""

    results: Sequence[Published | QwerqError]
    """The `Published` confirmation or the error of each message, in input order."""

    def __init__(self, results: Sequence[Published | QwerqError]) -> None:
        errors = [
            (place, result)
            for place, result in enumerate(results, 1)
            if isinstance(result, QwerqError)
        ]
        place, first = errors[0]
        super().__init__(
            first.code,
            f"{len(errors)} of {len(results)} messages were not published; the first is message "
            f"{place}: {first.message}",
            number=first.number,
            details=first.details,
            retry_after=first.retry_after,
        )
        self.results = results
        self.__cause__ = first

    @property
    def retryable(self) -> bool:
        """Whether every failed message may succeed if retried."""
        return all(result.retryable for result in self.results if isinstance(result, QwerqError))


class ConnectError(QwerqError, ConnectionError):
    """No broker could be reached."""

    tried: Sequence[str]
    """The address and error of each connection attempt."""
    electing: float | None
    """The suggested retry delay in seconds if the cluster is electing a leader; otherwise None."""
    _is_refusal = False
    """Whether a running broker turned the client away; see `connect.is_refusal`."""

    def __init__(self, tried: Sequence[str], electing: float | None = None) -> None:
        super().__init__(
            "connect-failed",
            f"cannot reach a broker (tried: {', '.join(tried)}); is it running, and is the "
            "address right?",
        )
        self.tried = tried
        self.electing = electing

    @property
    def retryable(self) -> bool:
        return True


class ClosedError(QwerqError):
    """The client is closed, because `close` was called or it gave up reconnecting."""

    def __init__(self) -> None:
        super().__init__("closed", "the client is closed; connect a new one")


class DecodeError(QwerqError):
    """A payload could not be decoded as the contract's message type."""

    def __init__(self, what: str, message_type: str, cause: object) -> None:
        super().__init__("undecodable", f"{what} is not a {message_type}: {cause}")


_CLASSES: dict[int, type[QwerqError]] = {1: RefusedError, 2: UnavailableError, 3: ProtocolError}


def from_wire(error: WireError) -> QwerqError:
    """Converts a protocol error to the matching exception."""
    kind = _CLASSES.get(error.code // 1000, FaultError)
    return kind(
        error.name,
        error.message or error.name,
        number=error.code,
        details=error.details,
        retry_after=error.retry_after_ms / 1000 if error.retry_after_ms else None,
    )


def invalid(message: str) -> RefusedError:
    """Returns an `invalid-argument` error."""
    return RefusedError("invalid-argument", message)


class IgnoreRefusal:
    """A context manager that suppresses a `RefusedError` with the given code."""

    def __init__(self, code: str) -> None:
        self._code = code

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return isinstance(error, RefusedError) and error.code == self._code


def checked_count(count: int, what: str) -> int:
    """Refuses a count below 1."""
    if count < 1:
        raise invalid(f"{what} cannot be {count}; use 1 or more")
    return count


def too_large(size: int, limit: int) -> RefusedError:
    """Returns the error for a request that exceeds the frame limit."""
    return RefusedError(
        "message-too-large",
        f"{size} bytes exceed the frame limit of {limit} bytes; send less at once",
    )


def stale_lease() -> RefusedError:
    """Returns the error for a lease that expired or ended with its connection or subscription."""
    return RefusedError(
        "stale-lease", "the lease has ended; settle the next delivery of the message"
    )


def call_lost() -> UnavailableError:
    """Returns the error for a call whose outcome is unknown because the leader was lost."""
    return UnavailableError(
        "responder-lost",
        "the connection to the leader was lost during the call, which may or may not have run",
    )


def call_disconnected() -> DisconnectedError:
    """Returns the error for a sent call whose connection ended. Unlike a publish, it has no key."""
    error = DisconnectedError(True)
    error.message = "the connection ended before the reply arrived; the call may have run"
    error.args = (error.message,)
    return error
