"""The messages that a worker and a child process of its pool exchange, pickled, over a pipe.

The worker sends `Setup` once, and `Load` before a handler's first `Job`. The child answers each of
the three with an `Outcome`. During a job it may send `Call` and `Report`. The worker answers each
call with a `Reply`, and sends None to make the child exit.
"""

import pickle
import traceback
from typing import Any, NamedTuple

from .failure import ChildTraceback, action_of, verdict_of
from .lease import LeaseAction
from .process_pickle import Code, dumps
from .progress import Progress
from .stack import stack_of_error

__all__ = [
    "UNGUARDED",
    "UNGUARDED_STATUS",
    "Call",
    "Database",
    "Failure",
    "Job",
    "Load",
    "Outcome",
    "Reply",
    "Report",
    "Setup",
]

UNGUARDED_STATUS = 93
"""The exit status of a child whose main module has started a worker. It cannot use the pipe yet."""

UNGUARDED = (
    "a child of a process pool cannot run a worker; guard the call with "
    '`if __name__ == "__main__":`'
)


class Failure(NamedTuple):
    """An exception, in a form that can always be sent to the other process."""

    error: bytes
    verdict: bytes
    """The pickled verdict among the error's causes, which pickling the error drops."""
    action: LeaseAction
    trace: str

    @classmethod
    def of(cls, error: BaseException) -> Failure:
        """Captures an exception with its settlement and stack."""
        action = action_of(error)
        if not action.snooze:
            action = action._replace(stack=stack_of_error(error))
        trace = "".join(traceback.format_exception(error)).rstrip()
        return cls(_pickled(error), _pickled(verdict_of(error)), action, trace)

    def exception(self) -> Exception:
        """Returns a copy of the exception, or a `RuntimeError` if it cannot be copied."""
        return _unpickled(self.error) or RuntimeError(self.action.reason)

    def cause(self) -> ChildTraceback:
        """Returns the cause from which the worker raises a handler's exception."""
        cause = ChildTraceback(self.trace, self.action)
        cause.__cause__ = _unpickled(self.verdict)
        return cause


def _pickled(error: BaseException | None) -> bytes:
    try:
        return dumps(error)
    except Exception:
        return b""


def _unpickled(data: bytes) -> Exception | None:
    try:
        error = pickle.loads(data)
    except Exception:
        return None
    # A child's `SystemExit` must not end the worker, and a future cannot hold `StopIteration`.
    return error if isinstance(error, Exception) and not isinstance(error, StopIteration) else None


class Database(NamedTuple):
    """A database of a Django test."""

    location: dict[str, Any]
    """The settings that a test runner may have replaced, such as `NAME`."""
    is_protected: bool
    """Whether it is the project's own database, and the test is not allowed to query it."""


class Setup(NamedTuple):
    """Prepares a new child."""

    main: str | None
    """The `__main__.py` module to import first, because it may configure Django."""
    uses_django: bool
    initializer: Code
    databases: dict[str, Database]
    """In a Django test, its databases by alias."""


class Load(NamedTuple):
    """Imports a handler and its message type, so that this counts toward no job."""

    handler: Code


class Job(NamedTuple):
    """One handler call."""

    handler: Code
    messages: bytes
    """The attributes of each message, by a key that is unique within the worker."""
    is_batch: bool
    trace: dict[str, str]
    """The OpenTelemetry context of the attempt."""


class Outcome(NamedTuple):
    """The answer to `Setup`, `Load` or `Job`."""

    result: bytes = pickle.dumps(None)
    failure: Failure | None = None


class Call(NamedTuple):
    """Asks the worker to run a method of `process_host.Host`, or a statement of a test."""

    number: int
    method: str
    arguments: tuple[Any, ...]


class Reply(NamedTuple):
    """The result of the `Call` with the same number."""

    number: int
    value: Any = None
    failure: Failure | None = None


class Report(NamedTuple):
    """The progress of the message with this key. It gets no reply."""

    key: int
    progress: Progress
