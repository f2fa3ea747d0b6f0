"""Remembers the latest settlement frames, so that the next connection can repeat them.

A broker that stops may not have stored them, and would then run finished jobs again.
"""

from collections import deque
from time import monotonic
from typing import NamedTuple

from .frame import encode_frame

__all__ = ["RecentSettlements"]

LEASES_MAX = 4096
BYTES_MAX = 1 << 20

AGE_MAX = 30.0
"""Seconds after which the broker is assumed to have stored a settlement."""

REPEAT_FIELDS = b"\x10\x00\x58\x00"
"""`confirm = false` and `claim = 0`. In protobuf, the last value of a field counts."""


class _Settlement(NamedTuple):
    opcode: int
    payload: bytes
    leases: int
    sent_at: float


class RecentSettlements:
    """A bounded log of settlement frames, oldest first."""

    def __init__(self) -> None:
        self._log: deque[_Settlement] = deque()
        self._leases = 0
        self._bytes = 0

    def add(self, opcode: int, payload: bytes, leases: int) -> None:
        """Records a frame that settles `leases` leases."""
        self._log.append(_Settlement(opcode, payload, leases, monotonic()))
        self._leases += leases
        self._bytes += len(payload)
        while self._leases > LEASES_MAX or self._bytes > BYTES_MAX:
            self._drop_oldest()

    def expire(self) -> None:
        """Forgets the frames that are older than `AGE_MAX`."""
        while self._log and monotonic() - self._log[0].sent_at > AGE_MAX:
            self._drop_oldest()

    def frames(self) -> list[bytes]:
        """Returns the frames for a new connection."""
        return [encode_frame(one.opcode, None, one.payload + REPEAT_FIELDS) for one in self._log]

    def _drop_oldest(self) -> None:
        oldest = self._log.popleft()
        self._leases -= oldest.leases
        self._bytes -= len(oldest.payload)
