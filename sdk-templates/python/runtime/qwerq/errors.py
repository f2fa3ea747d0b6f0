"""What can go wrong, sorted by who must act.

The caller changes the request (RefusedError), or tries again (UnavailableError, DisconnectedError,
ConnectError), or somebody repairs something (FaultError, ProtocolError). Codes are the broker's;
each has a page, docs/errors/CODE.md.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from .codes import NUMBERS
from .wire import Error as WireError

if TYPE_CHECKING:
    from .publish import Published

__all__ = [
    "BatchError",
    "BrokenRule",
    "CallError",
    "ClosedError",
    "ConnectError",
    "DecodeError",
    "DisconnectedError",
    "FaultError",
    "ProtocolError",
    "QwerqError",
    "RefusedError",
    "UnavailableError",
    "UnconfirmedError",
    "call_lost",
    "checked_count",
    "from_wire",
    "invalid",
    "stale_lease",
    "too_large",
]


class BrokenRule(NamedTuple):
    """A value rule of the contract that a message breaks."""

    field: str
    """The path of the field, such as `lines[3].quantity`; empty for a rule of the whole message."""
    rule: str
    """The id of the rule, such as `int64.gt`."""
    message: str
    """What the rule demands, for people."""


class QwerqError(Exception):
    """Any failure of this client."""

    code: str
    """Stable, in kebab case. A broker that is newer than this client may send others."""
    number: int
    """The code's number; 0 for those that only a client has."""
    message: str
    """One sentence for people."""
    details: Mapping[str, str]
    """Facts for programs: `path`, `offset`, `type`, `version`, `limit`, `queue` and others."""
    retry_after: float | None
    """In how many seconds trying again makes sense; None: not said."""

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
        return f"{self.code}: {self.message}"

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


class RefusedError(QwerqError):
    """The broker refused the request; change it before trying again."""

    @property
    def path(self) -> str | None:
        """The path of the field that breaks the contract, such as `lines[3].price.units`."""
        return self.details.get("path")

    @property
    def offset(self) -> int | None:
        """Where in the payload the contract breaks: bytes from its start."""
        offset = self.details.get("offset", "")
        return int(offset) if offset.isdecimal() else None


class UnavailableError(QwerqError):
    """The request is right but cannot be served now; try again, not before `retry_after`."""

    @property
    def retryable(self) -> bool:
        return True


class FaultError(QwerqError):
    """The broker failed; its log says why."""


class ProtocolError(QwerqError):
    """Client and broker do not understand each other; the connection was closed."""


class CallError(QwerqError):
    """A responder's refusal, with one of the protocol's codes: the caller gets it as it is.

    Any other error of a handler is `internal` to the caller.
    """

    def __init__(
        self, code: str, message: str, *, details: Mapping[str, str] | None = None
    ) -> None:
        if code not in NUMBERS:
            raise ValueError(
                f"`{code}` is no error code; docs/errors lists them, such as `invalid-argument`"
            )
        super().__init__(
            code,
            message,
            details={str(name): str(value) for name, value in (details or {}).items()},
        )


class DisconnectedError(QwerqError, ConnectionError):
    """The connection was lost before the reply came. The client connects again by itself; only this
    request is lost.
    """

    maybe_stored: bool
    """The request had been sent, so the broker may have carried it out."""

    def __init__(self, maybe_stored: bool) -> None:
        super().__init__(
            "disconnected",
            "maybe stored: the connection was lost before the broker replied (with an idempotency_key the client publishes again)"
            if maybe_stored
            else "not sent: the connection was lost before; send it again",
        )
        self.maybe_stored = maybe_stored

    @property
    def retryable(self) -> bool:
        return True


class UnconfirmedError(QwerqError, TimeoutError):
    """The `timeout` of a publish passed before the broker had confirmed the message."""

    maybe_stored: bool
    """The message had been sent, so the broker may have stored it. Otherwise it is not sent any
    more.
    """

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
    """What became of each message, in their order: what was published, or the error."""

    def __init__(self, results: Sequence[Published | QwerqError]) -> None:
        errors = [
            (place, result)
            for place, result in enumerate(results, 1)
            if isinstance(result, QwerqError)
        ]
        place, first = errors[0]
        super().__init__(
            first.code,
            f"{len(errors)} of {len(results)} messages were not published; the first is message {place}: {first.message}",
            number=first.number,
            details=first.details,
            retry_after=first.retry_after,
        )
        self.results = results
        self.__cause__ = first

    @property
    def retryable(self) -> bool:
        """Whether all that failed may succeed later."""
        return all(result.retryable for result in self.results if isinstance(result, QwerqError))


class ConnectError(QwerqError, ConnectionError):
    """No broker could be reached."""

    tried: Sequence[str]
    """Each attempt: the address and what happened there."""
    electing: float | None
    """Seconds until another round makes sense, if nodes of a cluster answered and none of them
    leads.
    """

    def __init__(self, tried: Sequence[str], electing: float | None = None) -> None:
        super().__init__(
            "connect-failed",
            f"cannot reach a broker (tried: {', '.join(tried)}); is it running, and is the address right?",
        )
        self.tried = tried
        self.electing = electing

    @property
    def retryable(self) -> bool:
        return True


class ClosedError(QwerqError):
    """The client was closed, by `close` or because it gave up on connecting again."""

    def __init__(self) -> None:
        super().__init__("closed", "the client is closed; connect a new one")


class DecodeError(QwerqError):
    """A payload is not the message that the contract says."""

    def __init__(self, what: str, message_type: str, cause: object) -> None:
        super().__init__("undecodable", f"{what} is not a {message_type}: {cause}")


_CLASSES: dict[int, type[QwerqError]] = {1: RefusedError, 2: UnavailableError, 3: ProtocolError}


def from_wire(error: WireError) -> QwerqError:
    """The error that the broker's message says."""
    kind = _CLASSES.get(error.code // 1000, FaultError)
    return kind(
        error.name,
        error.message or error.name,
        number=error.code,
        details=error.details,
        retry_after=error.retry_after_ms / 1000 if error.retry_after_ms else None,
    )


def invalid(message: str) -> RefusedError:
    """The caller gave a value that no broker would take."""
    return RefusedError("invalid-argument", message)


def checked_count(count: int, what: str) -> int:
    """Refuses a count below 1."""
    if count < 1:
        raise invalid(f"{what} cannot be {count}; use 1 or more")
    return count


def too_large(size: int, limit: int) -> RefusedError:
    """One frame cannot carry it."""
    return RefusedError(
        "message-too-large",
        f"{size} bytes are more than the {limit} bytes that one frame carries; send less at once",
    )


def stale_lease() -> RefusedError:
    """The lease ended with its connection, its subscription or its time."""
    return RefusedError(
        "stale-lease", "the lease has ended; settle the next delivery of the message"
    )


def call_lost() -> UnavailableError:
    """The leader is gone with a call: nobody knows what became of it."""
    return UnavailableError(
        "responder-lost", "the leader was lost with the call; whether it ran is not known"
    )
