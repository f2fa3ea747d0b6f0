"""Remembers the failures of submits, until a receipt, an attempt or `close` reports them.

A program that ends without having learnt of one, or with an unconfirmed submit, exits with 1.
"""

import atexit
import os
import sys
from contextlib import suppress

from .errors import QwerqError
from .report import flush, warn

__all__ = ["UnreportedFailures"]

# The records with open submits. They must outlive their clients, so these are strong references.
_open: set[UnreportedFailures] = set()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_open.clear)


class UnreportedFailures:
    """The failures that the program has not received. It keeps one error for each code."""

    def __init__(self) -> None:
        self._by_code: dict[str, tuple[QwerqError, int]] = {}
        self.open_submits = 0
        """The number of submits that are unconfirmed, or have failed unreported."""

    def submitted(self) -> None:
        """Records a message whose result is pending."""
        self.open_submits += 1
        _open.add(self)

    def settled(self) -> None:
        """Records that a message was stored, or that the program knows of its failure."""
        self.open_submits -= 1
        if not self.open_submits:
            _open.discard(self)

    def add(self, error: QwerqError) -> None:
        """Records a message that has failed."""
        first, count = self._by_code.get(error.code, (error, 0))
        self._by_code[error.code] = first, count + 1

    def remove(self, error: QwerqError) -> None:
        """Forgets a failure that a receipt has reported."""
        first, count = self._by_code[error.code]
        if count > 1:
            self._by_code[error.code] = first, count - 1
        else:
            del self._by_code[error.code]
        self.settled()

    def check(self) -> None:
        """Raises the error of a failure that is still unreported, if there is one."""
        for error, _ in self._by_code.values():
            raise error

    def closed(self) -> None:
        """Records that the program has received the result of `close`."""
        _open.discard(self)


class _FailingExit:
    """Ends the process with 1 when it is finalized. It keeps what it needs for that."""

    def __init__(self) -> None:
        self._exit = os._exit
        self._streams = sys.stdout, sys.stderr
        self._ignore_errors = suppress(Exception)

    def __del__(self) -> None:
        for stream in self._streams:
            with self._ignore_errors:
                stream.flush()
        self._exit(1)


@atexit.register
def _fail_at_exit() -> None:
    """Makes the program exit with 1 if it has lost submits without knowing."""
    count = sum(record.open_submits for record in _open.copy())
    if not count:
        return
    warn(
        f"the program exits with 1, because {count} of its submits have failed or are "
        "unconfirmed. Close the client before exiting, which raises their error"
    )
    flush()
    # An exit handler cannot set the exit code, and `os._exit` would skip the other handlers and
    # the buffers of open files. Python finalizes `sys` after all of those.
    sys.__dict__["_qwerq_failing_exit"] = _FailingExit()
