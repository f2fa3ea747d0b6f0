"""Remembers the failures of submits, until a receipt, an attempt or `close` reports them."""

from .errors import QwerqError

__all__ = ["UnreportedFailures"]


class UnreportedFailures:
    """The failures that the program has not received. It keeps one error for each code."""

    def __init__(self) -> None:
        self._by_code: dict[str, tuple[QwerqError, int]] = {}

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

    def check(self) -> None:
        """Raises the error of a failure that is still unreported, if there is one."""
        for error, _ in self._by_code.values():
            raise error
