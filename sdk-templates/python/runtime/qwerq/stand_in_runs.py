"""The key runs of a `StandIn`: consecutive messages of an ordering key in one batch."""

from .settlement import Outcome
from .stand_in_messages import Kept

__all__ = ["KeyRun"]


class KeyRun:
    """The messages of one ordering key that a batch handler holds."""

    def __init__(self, length_max: int) -> None:
        self._length_max = length_max
        self._members: list[Kept] = []
        self._outcomes: dict[Kept, tuple[Outcome, bool]] = {}

    @property
    def is_open(self) -> bool:
        """Whether it takes another message. A settlement shows that its batch has started."""
        return not self._outcomes and len(self._members) < self._length_max

    def add(self, kept: Kept) -> int | None:
        """Appends a message, and returns the sequence number of the one that it follows."""
        follows = self._members[-1].seq if self._members else None
        self._members.append(kept)
        return follows

    def settle(self, kept: Kept, outcome: Outcome, is_last_attempt: bool) -> None:
        """Records an outcome. After the last one, it applies them all in the order of the run.

        Behind a message that will be redelivered, the others are released instead. Only the first
        failure uses up an attempt.
        """
        self._outcomes[kept] = outcome, is_last_attempt
        if len(self._outcomes) < len(self._members):
            return

        is_returning = has_failure = False
        for member in self._members:
            own, is_last = self._outcomes[member]
            is_excused = is_returning or (own.retried and has_failure)
            member.settle(Outcome("released") if is_excused else own, is_last)
            member.is_isolated |= own.retried
            is_returning |= member.is_unsettled
            has_failure |= own.retried
